"""Connections on the kernel's datapath: some are rejected, and one is transferred."""

from collections.abc import Iterator

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import WEB, apply_lan, ask, process, server, zones_of
from tests.support.scenarios.reject import example
from tests.support.waiting import until
from vswitchctl.drivers.conntrack.kernel import put
from vswitchctl.drivers.conntrack.select import select_transferable
from vswitchctl.runtime.time_scale import scaled

BULK = 5_000_000
SINK = """
import socket, sys
with socket.create_server((sys.argv[1], 80)) as listening:
    print("ready", flush=True)
    taken, _ = listening.accept()
    with taken:
        print(sum(len(part) for part in iter(lambda: taken.recv(65536), b"")), flush=True)
"""
SOURCE = """
import socket, sys
with socket.create_connection((sys.argv[1], 80), float(sys.argv[3])) as to:
    to.sendall(bytes(int(sys.argv[2])))
    print("sent", flush=True)
    sys.stdin.readline()
    to.sendall(bytes(int(sys.argv[2])))
"""


@pytest.fixture(scope="module")
def told(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    """The documents' policy that rejects."""
    apply_lan(shared, tmp_path_factory.mktemp("told") / "web-told.yaml", example())
    yield shared
    shared.cli("destroy", "web-told", "--yes")


def test_a_rule_that_rejects_tells_senders_and_the_log(told: Stack) -> None:
    with server("web", 80, 81):
        for address in WEB:
            assert ask("client", address, 80, patience=scaled(8)) == "question"
            assert ask("client", address, 81, patience=scaled(8)) == "refused"

    def lines() -> list[dict[str, str]]:
        return [line for line in told.json("acls", "web", "--log") if "tcp" in line["packet"]]

    until(
        lambda: all(any(address in line["packet"] for line in lines()) for address in WEB), "both are logged"
    )
    assert {(line["verdict"], line["interface"]) for line in lines()} == {("reject", "web:eth0")}


def test_bulk_data_passes_a_transferred_connection(told: Stack) -> None:
    """As after a live migration: its zone has forgotten it, and gets what was read of it before."""
    (zone,) = zones_of(told, "br-b").values()
    with process("web", SINK, WEB[0]) as sink:
        assert sink.stdout is not None and sink.stdout.readline() == "ready\n"
        with process("client", SOURCE, WEB[0], str(BULK), str(scaled(20))) as source:
            assert source.stdout is not None and source.stdin is not None
            assert source.stdout.readline() == "sent\n"
            dump = run("ovs-dpctl", "-m", "dump-conntrack", f"zone={zone}")
            known = select_transferable(line for line in dump.splitlines() if "dport=80" in line).connections
            assert len(known) == 1, dump
            run("ovs-dpctl", "flush-conntrack", f"zone={zone}")
            assert put(known, zone) == {}
            source.stdin.write("\n")
            source.stdin.flush()
            assert sink.stdout.readline() == f"{2 * BULK}\n"
            assert source.wait(scaled(10)) == 0
