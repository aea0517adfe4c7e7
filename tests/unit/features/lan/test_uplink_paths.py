"""The paths avoid an uplink in single networks, and hosts with different views of that form no loop."""

from itertools import combinations, product

import networkx as nx
import pytest

from openflow_apps.lan.vlan_probe import address_request, token_of
from tests.support.lab.detour_site import VLANS, describe_site
from vswitchctl import frames
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.link_verdicts import PortVerdict, Symptom
from vswitchctl.model.state.uplink_findings import MissedUplink
from vswitchctl.reconcile.silent_uplinks import LanUplink
from vswitchctl.topology.graph.failed_tunnels import FailedLinks, failed_in_network, with_hold
from vswitchctl.topology.graph.last_paths import UnrecordedLinks, avoided_links
from vswitchctl.topology.graph.paths import Forwarding, forwarding, wires
from vswitchctl.topology.load import load_text

SITE = load_text(describe_site(3)).require()
BRIDGES = ("br-1", "br-2", "br-3")


def paths(network: str, failed: FailedLinks) -> Forwarding:
    return forwarding(SITE, network, wires(SITE, failed))


def lacking(network: str, *bridges: str) -> FailedLinks:
    return frozenset(failed_in_network(f"rack-{bridge}", network) for bridge in bridges)


def test_only_the_failed_network_takes_the_detour() -> None:
    assert paths("db", lacking("db", "br-3")) == paths("db", frozenset({("br-3", "rack-br-3")}))
    assert paths("db", lacking("db", "br-3")).blocked == {"rack-br-3"}
    assert paths("plain", lacking("db", "br-3")) == paths("plain", frozenset())


def test_the_report_of_a_witness_is_read_back_and_changes_no_path() -> None:
    report = MissedUplink("rack-br-1", "rack-br-3", "db")
    assert MissedUplink.from_ends(*report.as_ends()) == report
    assert MissedUplink.from_ends("rack-br-2", report.as_ends()[1]) is None
    assert paths("db", frozenset({report.as_ends()})) == paths("db", frozenset())


def test_an_uplink_is_reported_only_where_another_one_can_take_over() -> None:
    def report(failed: FailedLinks) -> set[tuple[str, str]]:
        uplink = LanUplink(
            Stored(SITE, 1, {}, failed=failed), "rack-br-3", ("br-3", "rack-br-3"), frozenset(VLANS)
        )
        return {(a, b) for _, a, b in uplink.list_failures(PortVerdict(Symptom.SILENT))}

    assert report(frozenset()) == {("br-3", "rack-br-3")}
    assert report(lacking("db", "br-1", "br-2")) == lacking("plain", "br-3") | lacking("outside", "br-3")
    assert report(frozenset({("br-1", "br-3"), ("br-2", "br-3")})) == set()


def has_loop(views: dict[str, Forwarding]) -> bool:
    """Check whether a broadcast can circle, if each bridge floods by its own view and all cables work."""

    def neighbours(bridge: str) -> dict[str, str]:
        """Map each flooded neighbour to its group. A frame never returns to the group that it came from."""
        view = views[bridge]
        found = {one.switch: one.mesh or one.switch for one in view.around(bridge) if one.flood}
        return found if f"rack-{bridge}" in view.blocked else found | {"LAN": "LAN"}

    ports = {bridge: neighbours(bridge) for bridge in BRIDGES}
    ports["LAN"] = {bridge: bridge for bridge in BRIDGES}
    hops = nx.DiGraph()
    for here, groups in ports.items():
        for source, target in product(groups.keys() & ports.keys(), repeat=2):
            if groups[source] != groups[target]:
                hops.add_edge((source, here), (here, target))
    return not nx.is_directed_acyclic_graph(hops)


def test_no_sequence_of_reports_lets_lagging_hosts_form_a_loop() -> None:
    """Each host has the view of some moment, and a host that lags has not changed its own report since."""
    states = [frozenset(group) for size in range(3) for group in combinations(BRIDGES, size)]
    view_of = {state: paths("db", lacking("db", *state)) for state in states}
    for moments in product(states, repeat=len(BRIDGES)):
        state_of = dict(zip(BRIDGES, moments, strict=True))

        def may_be_older(first: str, second: str, state_of: dict[str, frozenset[str]] = state_of) -> bool:
            return (first in state_of[first]) == (first in state_of[second])

        if all(may_be_older(a, b) or may_be_older(b, a) for a, b in combinations(BRIDGES, 2)):
            assert not has_loop({bridge: view_of[state] for bridge, state in state_of.items()}), state_of
    # This is why no host may report the uplink of another.
    blaming_each_other = {"br-1": {"br-2"}, "br-2": {"br-1"}, "br-3": set()}
    assert has_loop({bridge: view_of[frozenset(state)] for bridge, state in blaming_each_other.items()})


def tunnels_of(bridge: str) -> FailedLinks:
    return frozenset(tunnel for tunnel in combinations(BRIDGES, 2) if bridge in tunnel)


def avoided_by(
    bridge: str, recorded: FailedLinks, failed: FailedLinks, recovered: FailedLinks
) -> FailedLinks:
    unrecorded = UnrecordedLinks(f"hv{bridge[-1]}", failed, recovered)
    return avoided_links(Stored(SITE, 1, {}, failed=recorded), unrecorded)


@pytest.mark.parametrize(
    ("part", "others"),
    [
        (("br-1", "rack-br-1"), tunnels_of("br-1")),
        (failed_in_network("rack-br-1", "db"), tunnels_of("br-1")),
        (("br-1", "br-2"), frozenset({("br-1", "br-3")})),
        (("br-1", "leaf"), frozenset({("leaf", "spare")})),
    ],
)
def test_a_host_without_the_database_returns_only_to_its_last_path(
    part: tuple[str, str], others: FailedLinks
) -> None:
    recorded = frozenset({part})
    assert avoided_by("br-1", recorded, others, recorded) == others
    assert avoided_by("br-1", recorded, frozenset(), recorded) == recorded
    held = with_hold(recorded, part)
    assert avoided_by("br-1", held, others, recorded) == held


def test_hosts_that_return_without_the_database_form_no_loop() -> None:
    """Each host may take any of its tunnels for dead, although all of them carry frames."""
    for uplinks in (*combinations(BRIDGES, 1), *combinations(BRIDGES, 2), BRIDGES):
        recorded = lacking("db", *uplinks)
        choices = []
        for bridge in BRIDGES:
            views = {recorded}
            for size in range(3):
                for dead in combinations(tunnels_of(bridge), size):
                    views.add(avoided_by(bridge, recorded, frozenset(dead), recorded & lacking("db", bridge)))
            choices.append([paths("db", view) for view in views])
        for chosen in product(*choices):
            assert not has_loop(dict(zip(BRIDGES, chosen, strict=True))), uplinks


@pytest.mark.parametrize("vid", [None, 100])
@pytest.mark.parametrize("address", [bytes([198, 51, 100, 1]), bytes.fromhex("fd00" + "00" * 13 + "01")])
def test_the_reply_of_a_next_hop_is_recognized(vid: int | None, address: bytes) -> None:
    token, request = address_request(1, vid, 7, address)
    router = frames.Station(bytes.fromhex("020000000001"), address)
    if len(address) == 4:
        untagged = frames.arp_request(router, bytes(4))
    else:
        untagged = frames.neighbour_advertisement(router, router=True)

    def reply(in_vlan: int | None) -> bytes:
        ethertype = int.from_bytes(untagged[12:14])
        return frames.ethernet_frame(router.mac, request.data[6:12], ethertype, untagged[14:], in_vlan)

    assert token_of(reply(vid)) == token
    assert token_of(reply(101)) != token
