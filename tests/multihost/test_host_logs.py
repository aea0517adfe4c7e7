"""The logs and the totals of a site, as they look from a host other than the one concerned."""

import json
import os
import signal
from collections.abc import Iterator

import pytest

from tests.support.lab.fault_table import read_status
from tests.support.lab.labs import Lab
from tests.support.printed_lines import Lines
from tests.support.samples.encrypted_site import encrypted_site
from tests.support.waiting import until
from vswitchctl.api.routes.events import HEARTBEAT_INTERVAL
from vswitchctl.lab.lab import API_SOCKET


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    site = encrypted_site(encryption="none")
    site["networks"]["web"]["dhcp"] = True
    site["acls"] = {"closed": [{"direction": "in", "action": "deny", "log": True}]}
    site["nodes"]["two"]["interfaces"]["eth0"]["acls"] = "closed"
    file = tmp_path_factory.mktemp("logs") / "site.json"
    file.write_text(json.dumps(site))
    with Lab(file).running() as lab:
        until(lambda: read_status(lab)["healthy"], "the site works")
        yield lab


def pings(lab: Lab, address: str) -> bool:
    return lab.succeeds("hv1", "ip", "netns", "exec", "one", "ping", "-c1", "-W1", address)


def test_a_packet_that_another_host_drops_is_logged_here(lab: Lab) -> None:
    def hosts(*arguments: str) -> set[str]:
        return {entry["host"] for entry in json.loads(lab.run("hv1", "vswitchctl", *arguments, "--json"))}

    with lab.process("hv1", "vswitchctl", "acls", "--log", "--follow") as following:
        try:
            until(lambda: not pings(lab, "10.1.0.2") and hosts("acls", "--log"), "the ping is logged")
            Lines(following.stdout).next(
                lambda line: " hv2 site/closed 1 deny in two:eth0" in line, "its line"
            )
        finally:
            following.terminate()
    assert hosts("acls", "--log") == hosts("events", "--kind", "acl", "--since", "1h") == {"hv2"}
    assert {line["host"] for line in lab.api("hv1", "/acls/log")} == {"hv2"}
    assert lab.api("hv1", "/acls/log?after=0") == []
    assert hosts("events") == {"hv1", "hv2"}

    lab.run("hv1", "vswitchctl", "acl", "add", "closed", "--from", "one", "--icmp")
    assert pings(lab, "10.1.0.2")
    lab.run("hv1", "vswitchctl", "trace", "10.1.0.3", "10.1.0.1")


def test_a_plan_has_the_hits_on_another_host_and_a_trace_there_names_the_change(lab: Lab) -> None:
    lab.run("hv1", "vswitchctl", "acl", "add", "closed", "--from", "mover", "--icmp")
    lab.run("hv2", "ip", "netns", "exec", "mover", "ping", "-c1", "-w10", "10.1.0.2")

    def read_hits() -> dict:
        plan = json.loads(lab.on("hv1", "vswitchctl", "plan", str(lab.file), "--json").stdout)
        return next(rule for rule in plan["rule_hits"] if "mover" in rule["words"])

    until(lambda: read_hits()["packets"], "the plan has the packet that hv2 has counted")
    hits = read_hits()
    assert (list(hits["since"]), hits["missing_hosts"]) == (["hv2"], [])
    lab.run("hv1", "vswitchctl", "apply", str(lab.file), "--yes", "--overwrite")
    generation = json.loads(lab.run("hv1", "vswitchctl", "history", "site", "--json"))[-1]["generation"]
    trace = lab.on("hv2", "vswitchctl", "trace", "mover", "two").stdout
    assert f"allowed until generation {generation} " in trace


def test_a_dead_host_stays_in_the_totals_and_is_named(lab: Lab) -> None:
    def totals() -> dict[str, int]:
        return {count["kind"]: count["total"] for count in read_status(lab)["parts"]}

    before = totals()
    lab.ok("fail", "host", "hv2")
    try:
        until(lambda: not read_status(lab)["healthy"], "status reports the host")
        assert totals() == before
        events = lab.on("hv1", "vswitchctl", "events")
        assert events.returncode == 1 and " hv1 " in events.stdout
        assert "no data from host hv2" in events.stderr
    finally:
        lab.ok("heal")


@pytest.mark.parametrize("stopped", ["hv1", "hv2"])
def test_a_follower_of_another_host_neither_delays_a_restart_nor_fills_the_log(
    lab: Lab, stopped: str
) -> None:
    log = lab.machine("hv1").path("/var/lib/vswitchctl/daemon.log")
    known = len(log.read_text())
    url = "http://localhost/api/v1/events?host=hv2"
    with lab.process(
        "hv1", "curl", "-sN", "--noproxy", "*", "--unix-socket", str(API_SOCKET), url
    ) as follower:
        assert follower.stdout.readline()
        daemon = lab.machine(stopped).processes()["daemon"]
        os.kill(daemon, signal.SIGTERM)
        # The other host's next heartbeat would end the wait too.
        until(lambda: "daemon" not in lab.machine(stopped).processes(), "it stops", HEARTBEAT_INTERVAL - 2)
        assert follower.wait(HEARTBEAT_INTERVAL) != 0, "the client sees that the stream is incomplete"
    lab.ok("heal")
    assert "ERROR uvicorn" not in log.read_text()[known:]
