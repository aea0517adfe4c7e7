"""What happens on a real switch is told as it happens, and what goes through it is counted."""

import contextlib
import json
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.support import documents
from tests.support.api.metrics import Scrape
from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.paths import ROOT
from tests.support.printed_lines import Lines
from tests.support.scenarios.bonds import DEVICES, bonded
from tests.support.scenarios.reject import told
from tests.support.traffic.pings import ping
from tests.support.waiting import until
from vswitchctl.diagnostics.telemetry.metric_families import (
    DHCP_UP,
    FAMILIES,
    LIMIT_BYTES,
    LIMIT_PACKETS,
    MAINTENANCE,
    NAT_BYTES,
    NAT_DROPS,
    NAT_PACKETS,
    OUTSIDE_BYTES,
    PROBLEM,
    UPLINK_LOOPS,
)

stack = fresh_stack

ELSEWHERE = frozenset({PROBLEM, MAINTENANCE, UPLINK_LOOPS, DHCP_UP, NAT_PACKETS, NAT_BYTES, NAT_DROPS}) | {
    LIMIT_BYTES,
    LIMIT_PACKETS,
    OUTSIDE_BYTES,
}
"""This topology does not produce these metrics. The tests of their subjects check them."""

__all__ = ["told"]
"""A fixture: the documents' policy that rejects, applied."""

Labels = dict[str, str]


@contextlib.contextmanager
def following(stack: Stack, *arguments: str) -> Iterator[Lines]:
    """`vswitchctl events --follow --json`."""
    argv = [sys.executable, "-m", "vswitchctl.cli.main", "events", "--follow", "--json", *arguments]
    with subprocess.Popen(argv, env=stack.env, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield Lines(process.stdout)
        finally:
            process.terminate()


def next_of(found: Lines, *kinds: str, **fields: Any) -> list[dict[str, Any]]:
    """The next event of each kind, in this order; others may come between."""

    def wanted(kind: str, event: dict[str, Any]) -> bool:
        return event["kind"] == kind and fields.items() <= {**event, **event["fields"]}.items()

    return [found.next_view(f"{kind} {fields}", partial(wanted, kind)) for kind in kinds]


def next_of_each(found: Lines, *kinds: str) -> list[dict[str, Any]]:
    """The next event of each kind, in whatever order they come."""
    events: dict[str, dict[str, Any]] = {}
    while missing := set(kinds) - events.keys():
        event = found.next_view(f"each of {missing}")
        events.setdefault(event["kind"], event)
    return [events[kind] for kind in kinds]


def port_of(stack: Stack, bridge: str, node: str) -> str:
    return next(name for name in stack.vsctl("list-ports", bridge).split() if name.startswith(node))


def disconnected(stack: Stack) -> bool:
    """Whether a session was lost, by a change at which ovs-vswitchd drops it.

    The daemon takes the change back, so ovs-vswitchd may never come to see it.
    """
    stack.vsctl("set", "bridge", "br-a", "other_config:datapath-id=00000000000000aa")
    return bool(stack.json("events", "--kind", "session.lost"))


def taken_back(stack: Stack) -> bool:
    """Whether the daemon has found and healed all that `disconnected` changed."""
    changed = "00000000000000aa" in stack.vsctl("get", "bridge", "br-a", "other_config")
    found, healed = (stack.json("events", "--kind", f"drift.{kind}") for kind in ("found", "healed"))
    return not changed and len(found) == len(healed) and stack.in_sync("web-told")


def port_down(stack: Stack) -> bool:
    """Whether a port was told to be down, after its device was set down.

    The daemon sets it up again, which ovs-vswitchd may see in the same look at it; then nothing was down.
    """
    run("ip", "-n", "other", "link", "set", "eth0", "down")
    return bool(stack.json("events", "--kind", "port.down"))


def documented() -> list[str]:
    """The events that the documents show, without their times."""
    return [line.partition("Z ")[2] for line in documents.block("text", "20").splitlines()]


def test_what_happens_is_told_as_it_happens(told: tuple[Stack, Path]) -> None:
    stack, file = told
    with following(stack) as found:
        begun, *_, ended = next_of(
            found,
            "operation.begun",
            "operation.step",
            "port.plugged",
            "link.made",
            "topology.applied",
            "operation.ended",
        )
        assert begun["fields"]["operation"] == ended["fields"]["operation"]
        assert ended["topology"] == "web-told"

        assert "Packet filtered" in ping("other", "10.1.0.11")
        (line,) = next_of(found, "acl.log")
        assert line["fields"]["packet"] == "icmp type 8 code 0 10.1.0.22 > 10.1.0.11"
        (same,) = stack.json("acls", "web", "--log")
        assert (same["packet"], same["number"]) == (line["fields"]["packet"], 1)

        stack.ofctl("--strict", "del-flows", "br-a", "table=82,priority=0")
        drift, healed = next_of(found, "drift.found", "drift.healed")
        assert (drift["topology"], drift["entity"], healed["entity"]) == (
            "web-told",
            "nodes/br-a",
            "nodes/br-a",
        )

        port = port_of(stack, "br-b", "other")
        stack.vsctl("del-port", "br-b", port)
        (gone,) = next_of(found, "port.gone")
        # ovs-vswitchd may number the port that is there again only after the pass that reports the drift.
        plugged, drift, _ = next_of_each(found, "port.plugged", "drift.found", "drift.healed")
        assert gone["fields"]["port"] == plugged["fields"]["port"] == port
        assert {event["entity"] for event in (gone, plugged, drift)} == {"links/br-b--other:eth0"}
        shown = stack.cli("events", "--kind", "acl,drift,port.gone").splitlines()
        assert [line.partition("Z ")[2] for line in shown] == documented()

        until(lambda: port_down(stack), "a port is told to be down")
        (down,) = next_of(found, "port.down")
        assert (down["entity"], down["fields"]["bridge"]) == ("links/br-b--other:eth0", "br-b")
        next_of(found, "drift.healed")

        until(lambda: disconnected(stack), "a session is lost")
        next_of(found, "session.lost", "session.connected", bridge="br-a")
        until(lambda: taken_back(stack), "the last change is taken back")

        drifts = len(stack.json("events", "--kind", "drift.found"))
        file.write_text(file.read_text().replace("action: reject, log: true", "action: deny, log: true"))
        stack.apply(file)
        next_of(found, "operation.begun", "topology.applied", "operation.ended", generation=2)
        assert len(stack.json("events", "--kind", "drift.found")) == drifts, "what is asked for is no drift"

    earlier = stack.json("events", "--kind", "drift")
    stack.cli("down")
    stack.env["VSWITCHCTL_LOG_FORMAT"] = "json"
    log = stack.state_dir / "daemon.log"
    start = len(log.read_text().splitlines())
    stack.cli("up")
    until(lambda: stack.in_sync("web-told"), "it is in sync")
    assert stack.json("events", "--kind", "drift") == earlier, (
        "what a daemon finds when it starts is no drift"
    )
    stack.ofctl("--strict", "del-flows", "br-a", "table=82,priority=0")
    until(lambda: len(stack.json("events", "--kind", "drift")) == len(earlier) + 2, "it is found and healed")
    lines = [json.loads(line) for line in log.read_text().splitlines()[start:]]
    (about,) = [line for line in lines if "no longer matches the topology" in line["message"]]
    assert (about["level"], about["topology"], about["entity"]) == ("INFO", "web-told", "nodes/br-a")


def tokens(stack: Stack, bridge: str, port: str) -> tuple[int, ...]:
    """rx and tx packets and bytes by an independent witness."""
    text = stack.ofctl("dump-ports", bridge, port)
    return tuple(int(number) for number in re.findall(r"(?:pkts|bytes)=(\d+)", text))


def pings(count: int, source: str, to: str) -> None:
    run("ip", "netns", "exec", source, "ping", "-c", str(count), "-i", "0.01", "-W", "5", to)


def test_counters_grow_by_what_was_sent(told: tuple[Stack, Path], tmp_path: Path) -> None:
    stack, _ = told
    pings(1, "client", "10.1.0.22")  # neighbours know each other from now on
    before = Scrape(stack)
    pings(50, "client", "10.1.0.22")
    assert "Packet filtered" in ping("other", "10.1.0.11")
    client = {"bridge": "br-a", "entity": "links/br-a--client:eth0", "tenant": "red"}
    sent = "vswitchctl_port_receive_packets_total"
    scrapes: list[Scrape] = []
    of_client = (
        (sent, 50), ("vswitchctl_port_transmit_packets_total", 50),
        ("vswitchctl_port_receive_bytes_total", 50 * 98), ("vswitchctl_port_transmit_bytes_total", 50 * 98),
    )  # fmt: skip

    def grown(name: str, **labels: str) -> float:
        return scrapes[-1](name, **labels) - before(name, **labels)

    def all_there() -> bool:
        """Counters may be a second old, those of flows as much in the switch, and each bridge has its own."""
        scrapes.append(Scrape(stack))
        return (
            all(grown(name, **client) >= least for name, least in of_client)
            and grown("vswitchctl_tenant_receive_packets_total", tenant="red") >= 101
            and grown("vswitchctl_acl_rule_packets_total", acl="web", rule="2") > 0
            and grown("vswitchctl_acl_rule_drops_total", acl="web", rule="2") > 0
            and grown("vswitchctl_tenant_drops_total", tenant="red", reason="acl") > 0
        )

    until(all_there, "fifty packets are counted")
    for name, least in of_client:
        assert least <= grown(name, **client) < 2 * least, "and little else, such as neighbour discovery"
    assert grown("vswitchctl_tenant_receive_packets_total", tenant="red") >= 101
    for name in ("vswitchctl_acl_rule_packets_total", "vswitchctl_acl_rule_drops_total"):
        assert grown(name, acl="web", rule="2", action="reject") == 1
    assert grown("vswitchctl_acl_rule_bytes_total", acl="web", rule="2") == 98
    assert grown("vswitchctl_tenant_drops_total", tenant="red", reason="acl") == 1
    port = port_of(stack, "br-a", "client")
    assert tokens(stack, "br-a", port)[0] >= scrapes[-1](sent, **client) >= 51

    now = scrapes[-1]
    flows = stack.ofctl("dump-flows", "br-a").count("\n cookie=")
    assert now("vswitchctl_bridge_flows", bridge="br-a") == flows
    for name in ("bridge_up", "switch_session_up"):
        assert now(f"vswitchctl_{name}", topology="web-told") == 2
    assert now("vswitchctl_topology_in_sync", topology="web-told") == 1
    assert now("vswitchctl_database_up") == 2
    assert now("vswitchctl_flow_mods_total") >= flows
    assert now("vswitchctl_reconcile_passes_total", result="changed") >= 1
    assert now("vswitchctl_database_transactions_total", database="intent", result="done") >= 1
    with bond(stack, tmp_path):
        every_metric_is_there(Scrape(stack))
    for by in ("port", "rule", "tenant", "bridge"):
        top_shows_what_is_sent(stack, by)


@contextlib.contextmanager
def bond(stack: Stack, directory: Path) -> Iterator[None]:
    """An uplink of two interfaces, of which some metrics tell."""
    for device in DEVICES:
        run("ip", "link", "add", device, "type", "veth", "peer", "name", f"p-{device}")
    try:
        stack.apply(bonded(directory))
        until(lambda: Scrape(stack).families["vswitchctl_bond_member_up"].samples, "its members are reported")
        yield
        stack.cli("destroy", "bonded", "--yes")
    finally:
        for device in DEVICES:
            run("ip", "link", "del", device)


def every_metric_is_there(found: Scrape) -> None:
    """Those of the documents, and those of the dashboard."""
    declared = {family.name.removesuffix("_total"): family for family in FAMILIES}
    assert set(found.families) == set(declared)
    for name, family in declared.items():
        samples = found.families[name].samples
        assert samples or family in ELSEWHERE, f"{family.name} has no series"
        for sample in samples:
            assert sample.labels.keys() - {"le"} == set(family.labels), family.name
    panels = json.loads((ROOT / "docs/grafana.json").read_text())["panels"]
    texts = [target["expr"] for panel in panels for target in panel["targets"]]
    assert {name for text in texts for name in re.findall(r"vswitchctl_\w+", text)} <= found.names | {
        family.name for family in ELSEWHERE
    }


def busy(stack: Stack, *arguments: str) -> dict[str, dict[str, Any]]:
    views: Sequence[dict[str, Any]] = stack.json("top", "--once", "--interval", "2", *arguments)
    return {view["name"]: view for view in views}


def top_shows_what_is_sent(stack: Stack, by: str) -> None:
    """Of a sender that sends every 20 ms at most, whatever the machine is busy with."""
    argv = ["ip", "netns", "exec", "client", "ping", "-q", "-i", "0.02", "10.1.0.22"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as sending:
        try:
            until(lambda: float(_client(stack)["rx_packets"]) > 0, "packets are under way")
            found = busy(stack, "--by", by)
        finally:
            sending.terminate()
    names = {"rule": "web-told/client 3", "tenant": "web-told/red", "bridge": "br-a"}
    view = found[names.get(by) or f"br-a:{port_of(stack, 'br-a', 'client')}"]
    assert view["topology"] == "web-told"
    senders = 2 if by in ("tenant", "bridge") else 1  # its answers come into the switch, too
    assert 0 < view["rx_packets"] <= senders * (50 * view["seconds"] + 10)
    assert view["rx_bytes"] >= 98 * view["rx_packets"] * 0.8
    assert view["rx_packets_per_second"] == pytest.approx(view["rx_packets"] / view["seconds"])


def _client(stack: Stack) -> dict[str, Any]:
    views = stack.json("top", "--once", "--interval", "0.2", "--by", "port")
    return next(view for view in views if view["entity"] == "links/br-a--client:eth0")


def test_a_port_that_is_opened_again_has_its_events(told: tuple[Stack, Path]) -> None:
    """Its device is not promiscuous, as just after `del-port`. The port gets the same number again."""
    stack, _ = told
    port = port_of(stack, "br-b", "other")
    last = stack.json("events")[-1]["number"]

    def reported() -> list[str]:
        events = (one for one in stack.json("events", "--kind", "port") if one["number"] > last)
        return [one["kind"] for one in events if one["fields"]["port"] == port]

    run("ip", "link", "set", port, "promisc", "off")
    until(lambda: {"port.gone", "port.plugged"} <= set(reported()), "both are reported")
    assert reported().index("port.gone") < reported().index("port.plugged")
