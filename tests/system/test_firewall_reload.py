"""A firewall that runs `flush ruleset` ends no connection of a router with `through_host`."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.scenarios.firewall_reload import TOPOLOGY, busy_connections
from tests.support.scenarios.rented_server import FAR4, HOST4, PROVIDER, ask, host_settings, provider, serving
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.drivers.netlink.nftables_copy import find_owned_tables
from vswitchctl.drivers.through_host.held_copy import release_copies

pytestmark = pytest.mark.both_datapaths

stack = fresh_stack

DEBIAN_RULES = """
flush ruleset
table inet filter {
    chain input { type filter hook input priority filter; }
    chain forward { type filter hook forward priority filter; }
    chain output { type filter hook output priority filter; }
}
"""


def reload_firewall():
    run("nft", DEBIAN_RULES)


def has_plain_table():
    return "table inet vswitchctl-exit" in run("nft", "list", "tables").splitlines()


def firewall_warnings(stack):
    details = stack.json("status")["warning_details"]
    return [one["message"] for one in details if one["code"] == "firewall"]


@pytest.mark.soak_on_kernel
def test_no_reload_ends_a_connection_whatever_the_daemon_does(stack, tmp_path):
    file = tmp_path / "t.yaml"
    file.write_text(TOPOLOGY)
    with provider(), serving(PROVIDER):
        before = host_settings()
        stack.apply(file)
        until_pinged("web1", FAR4, "the host forwards")
        with busy_connections() as check:
            for _ in range(20):
                reload_firewall()
                check()
                assert ask("web1", FAR4) == f"{PROVIDER} saw {HOST4}"
                until(has_plain_table, "the daemon has restored its table")

            file.write_text(TOPOLOGY.replace("forwards: [", 'forwards: [{port: 8080, to: "web1:80"}, '))
            with ThreadPoolExecutor(1) as thread:
                steps = thread.submit(lambda: (stack.cli("restart"), stack.apply(file)))
                while not steps.done():
                    reload_firewall()
                    check()
                steps.result()

            until(has_plain_table, "the plain table can stand in for the copy")
            (holder,) = until(lambda: len(found := find_owned_tables()) == 1 and found, "one copy").values()
            os.kill(holder, signal.SIGKILL)
            until(lambda: set(find_owned_tables().values()) - {holder}, "the daemon has replaced the holder")
            assert not firewall_warnings(stack)

            stack.kill_daemon()
            for _ in range(20):
                reload_firewall()
                check()
            assert not has_plain_table() and ask("web1", FAR4) == f"{PROVIDER} saw {HOST4}"
            with serving("web1"):
                assert ask(PROVIDER, HOST4, 8080).startswith("web1")
            stack.cli("up")
            until(lambda: stack.in_sync("t"), "the daemon has taken over")

        release_copies()
        (warning,) = until(lambda: firewall_warnings(stack), "status warns of the missing copy")
        assert "resets the busy connections" in warning
        stack.cli("restart")
        until(find_owned_tables, "the copy is back")
        stack.kill_daemon()
        reload_firewall()
        stack.cli("down", "--purge")
        assert host_settings() == before
        stack.cli("up")
    run("nft", "flush", "ruleset")
