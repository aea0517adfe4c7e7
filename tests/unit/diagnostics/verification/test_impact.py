"""What a plan would mean: pairs gained and lost by reason, connections that end, and the budget of flows."""

from __future__ import annotations

from tests.support.samples.endpoint_pair import pair, rule
from vswitchctl.cli.impact_text import impact_lines
from vswitchctl.diagnostics.verification.impact import impact, impact_view, with_impact
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import DesiredState
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.plan import ChangeView, FlowCount, PlanView

WEB = rule(protocol="tcp", ports=[80])
MAIL = rule(protocol="tcp", ports=[25])


def plan(*changes: ChangeView) -> PlanView:
    return PlanView(
        topology="pair", generation=1, changes=changes, flows=(FlowCount(bridge="br", add=3, remove=5),)
    )


def desired() -> DesiredState:
    return DesiredState(flows={"br": {}, "other": {}})


def test_a_rule_that_goes_loses_its_pairs_and_ends_their_connections() -> None:
    found = impact(pair(WEB, MAIL), pair(MAIL))
    (line,) = found.lines
    assert (line.source, line.to, line.pairs, line.reason.gained) == ("b:eth0", "a:eth0", 1, False)
    assert [found.traffic[number].text for number in line.reason.traffic] == ["tcp 80 (IPv4)"]
    assert (found.count(gained=True), found.count(gained=False), found.ending) == (0, 1, 1)


def test_kinds_of_traffic_are_those_of_both_sides() -> None:
    found = impact(pair(WEB), pair(MAIL))
    texts = {
        (line.reason.gained, found.traffic[number].text)
        for line in found.lines
        for number in line.reason.traffic
    }
    assert texts == {(True, "tcp 25 (IPv4)"), (False, "tcp 80 (IPv4)")}


def test_a_forged_address_is_a_gain_only_where_the_own_address_is_denied() -> None:
    before = pair(rule(action="deny", protocol="tcp", ports=[80], **{"from": "10.1.0.2"}), rule())
    data = before.model_dump()
    data["nodes"]["b"]["interfaces"]["eth0"]["port_security"] = False
    old, new = (Stored(topology, 1, {}) for topology in (before, Topology.model_validate(data)))
    (line,) = impact_view(old, new, plan(), desired()).lines
    assert line.traffic == ("tcp 80 with another address (IPv4)",)
    assert line.before == "the two endpoints can use no such address"


def test_the_same_topology_changes_nothing() -> None:
    assert impact(pair(WEB), pair(WEB)).lines == ()


def test_endpoints_that_come_and_go_gain_and_lose_without_ending_a_connection() -> None:
    nodes = pair().model_dump()["nodes"]
    del nodes["b"]
    alone = pair(nodes=nodes, links=[{"ends": ["a:eth0", "br"]}])
    gone, come = impact(pair(), alone), impact(alone, pair())
    assert gone.count(gained=False) == come.count(gained=True) > 0
    assert gone.count(gained=True) == come.count(gained=False) == gone.ending == 0
    assert impact(Topology(name="pair"), pair()).count(gained=True) == 6


def test_the_view_names_rules_and_lines_before_and_after() -> None:
    sources = {"acls/web": "new.yaml:9", "interfaces/a:eth0": "new.yaml:4"}
    old = Stored(pair(WEB, MAIL), 1, {}, {"acls/web": "old.yaml:9"})
    removed = ChangeView(
        action="remove", kind="port", name="br:x", entity="links/x", reason="no longer declared"
    )
    added = removed.model_copy(update={"action": "add", "entity": "links/y"})
    view = impact_view(old, Stored(pair(MAIL), 1, {}, sources), plan(removed, added), desired())
    (line,) = view.lines
    assert (line.reason, line.line) == ("no ACL rule of endpoint a:eth0 allows the packet", "new.yaml:4")
    assert (line.before, line.before_line) == ("allowed by rule 1 of ACL web", "old.yaml:9")
    assert line.ends_connections and view.ending == 1
    assert view.replugged == ("links/x",)
    assert [(one.bridge, one.before, one.after) for one in view.bridges] == [("br", 2, 0), ("other", 0, 0)]
    assert [(one.acl, one.before, one.after) for one in view.acls] == [("web", 4, 2)]
    assert list(impact_lines(view)) == [
        (
            "Impact: the change allows 0 new paths and blocks 1 path. A path is one kind of traffic from "
            "one endpoint to another."
        ),
        "  - tcp 80 (IPv4): b:eth0 → a:eth0",
        "      no ACL rule of endpoint a:eth0 allows the packet (new.yaml:4);"
        " before: allowed by rule 1 of ACL web (old.yaml:9)",
        (
            "  the change will close the open connections of 1 endpoint pair. The endpoints remain in "
            "the topology, but some of their traffic is no longer allowed"
        ),
        "  the change will disconnect or modify the devices or ports of these objects: links/x",
        "  the number of flows on bridge br goes from 2 to 0",
        "  the number of flows on bridge other goes from 0 to 0",
        "  the number of flows of ACL web on each bridge goes from 4 to 2 (the limit is 10000 flows)",
    ]


def test_other_hosts_add_what_it_costs_them() -> None:
    gone = ChangeView(action="remove", kind="port", name="p", entity="links/y", reason="no longer declared")
    old, new = Stored(pair(WEB, MAIL), 1, {}), Stored(pair(MAIL), 1, {})
    here, there = (
        with_impact({"pair": old}, new, view, desired()).located(host)
        for host, view in (("hv1", plan()), ("hv2", plan(gone)))
    )
    silent = PlanView(topology="pair", generation=1, changes=())
    impact = here.beside(there, silent).impact
    assert impact is not None and (impact.lost, impact.replugged) == (1, ("links/y",))
    assert [line for line in impact_lines(impact) if "flows on bridge br" in line] == [
        "  the number of flows on bridge br of hv1 goes from 2 to 0",
        "  the number of flows on bridge br of hv2 goes from 2 to 0",
    ]
    assert silent.beside(there).impact is None


def test_a_first_apply_is_against_nothing() -> None:
    view = impact_view(None, Stored(pair(), 1, {}), plan(), desired())
    assert view.gained == 6 and view.lost == 0
    assert all(line.before.endswith("does not exist") for line in view.lines)
