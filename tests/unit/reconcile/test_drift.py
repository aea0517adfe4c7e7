"""What a pass found becomes drift only where it was right before and nobody asked for it; and events."""

from dataclasses import replace
from typing import Any

import pytest

from tests.support.samples.acl_lan import lan
from tests.support.simulation.compiled import allocated, compiled_with_ports
from vswitchctl.diagnostics.telemetry.derive_events import MAX_EVENTS_PER_KIND, coalesce_events, derive_events
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.diagnostics.telemetry.recorder import Recorder
from vswitchctl.model.flow import cookie
from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.domains import Domain, ObservedDomains
from vswitchctl.model.state.resources import (
    DesiredState,
    NetlinkState,
    ObservedNetlink,
    ObservedOvs,
    OvsState,
    Owner,
    PortKey,
)
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.pipeline.cookies import without_rule
from vswitchctl.reconcile.diff import Delta
from vswitchctl.reconcile.drift import Drift, find_drift
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges

RULES = [{"direction": "in", "action": "allow"}, {"direction": "in", "action": "deny"}]
LINK = Owner("lan", "links/br--e0:i")


def compiled(count: int = 3, rules: list[dict[str, Any]] = RULES) -> DesiredState:
    topology = lan({"a": rules}, count)
    return compiled_with_ports(allocated(topology))


DESIRED = compiled()
KEY = next(key for key, spec in DESIRED.ovs.ports.items() if spec.owner == LINK)
SPEC = DESIRED.ovs.ports[KEY]


def outcome(generation: int = 1, **failures: str) -> Outcome:
    failed = {Owner("lan", entity): text for entity, text in failures.items()}
    return Outcome(generation, not failed, failed, {})


def observed(desired: DesiredState = DESIRED, *, without: PortKey | None = None) -> ObservedOvs:
    ports = {key: spec for key, spec in desired.ovs.ports.items() if key != without}
    numbers = {key: number for number, key in enumerate(desired.ovs.ports, 1) if key in ports}
    return ObservedOvs(OvsState(dict(desired.ovs.bridges), ports), numbers, {}, {}, frozenset(), ())


def done(desired: DesiredState = DESIRED, number: int = 7, **outcomes: Outcome) -> Pass:
    netlink = ObservedNetlink(NetlinkState(veths=dict(desired.netlink.veths)), {}, {}, {})
    found = outcomes or {"lan": outcome()}
    return Pass(number, found, desired, ovs=observed(desired), netlink=netlink, domains=ObservedDomains())


BEFORE = done()
MISSING = Change(Kind.PORT, Action.ADD, KEY, LINK, SPEC, None, "declared, not there")


def test_a_port_taken_out_by_hand_is_drift() -> None:
    stale = replace(MISSING, action=Action.REMOVE, reason="holds a device that is gone")
    pass_changes = PassChanges(found=observed(without=KEY), changes=[stale, MISSING])
    found, adrift = derive_events(BEFORE, replace(BEFORE, ovs=observed()), pass_changes, {})
    assert [(one.kind, one.topology, one.entity) for one in found] == [
        (kind, *LINK) for kind in ("port.gone", "port.plugged", "drift.found", "drift.healed")
    ]
    assert found[2].message == (
        f"links/br--e0:i no longer matches the topology: port br:{KEY.name}: declared, not there"
    )
    assert found[0].fields == {"bridge": "br", "port": KEY.name, "ofport": 1}
    assert not adrift


def test_what_cannot_be_healed_is_healed_by_the_pass_that_can() -> None:
    pass_changes = PassChanges(found=observed(without=KEY), changes=[MISSING])
    failed = done(lan=Outcome(1, False, {LINK: "refused"}, {}))
    found, adrift = derive_events(BEFORE, failed, pass_changes, {})
    assert EventKind.DRIFT_FOUND in {one.kind for one in found} and adrift.keys() == {LINK}
    assert EventKind.DRIFT_HEALED not in {one.kind for one in found}
    found, adrift = derive_events(failed, failed, PassChanges(changes=[MISSING]), adrift)
    assert found == () and adrift, "the next try is no other drift"
    found, adrift = derive_events(failed, replace(failed, stale="away"), PassChanges(), adrift)
    assert [one.kind for one in found] == ["session.lost"] and adrift
    found, adrift = derive_events(failed, BEFORE, PassChanges(changes=[MISSING]), adrift)
    assert [one.kind for one in found] == ["drift.healed", "topology.applied"] and not adrift


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (Pass(), BEFORE),
        (done(lan=Outcome(1, False, {LINK: "refused"}, {})), BEFORE),
        (done(lan=Outcome(1, False, {}, {LINK: "not numbered"})), BEFORE),
        (done(lan=Outcome(0, True, {}, {}, gone=True)), BEFORE),
        (done(replace(DESIRED, ovs=OvsState(DESIRED.ovs.bridges, {}))), BEFORE),
        (BEFORE, done(replace(DESIRED, ovs=OvsState(DESIRED.ovs.bridges, {})))),
    ],
    ids=["the first pass", "failed", "pending", "gone", "asked for", "asked to go"],
)
def test_what_was_not_right_before_or_was_asked_for_is_no_drift(before: Pass, after: Pass) -> None:
    assert find_drift(before, after, PassChanges(changes=[MISSING])) == ()


def test_flows_are_told_by_entity_and_what_a_change_of_the_intent_moves_is_not() -> None:
    flows = DESIRED.flows["br"].whole
    key, value = next((key, value) for key, value in flows.items() if _entity(value) == "acls/a")
    strange = {b"\x00" * 8: (0x76 << 56).to_bytes(8, "big") + b"\0" * 6}
    delta = Delta({key: value}, {}, strange)
    now = done(compiled())
    found = find_drift(BEFORE, now, PassChanges(flows=[("br", delta)]))
    assert found == (
        Drift(Owner("lan", "acls/a"), ("1 flow of bridge br is missing",), frozenset({"br"})),
        Drift(
            Owner("lan", "nodes/br"),
            ("bridge br has 1 extra flow that is not declared in any topology",),
            frozenset({"br"}),
        ),
    )
    edited = done(compiled(rules=[*RULES[:1], {"direction": "in", "action": "reject"}]))
    wanted = edited.desired.flows["br"].whole
    changed = {key: wanted[key] for key in wanted if flows.get(key) != wanted[key]}
    assert changed
    assert find_drift(BEFORE, edited, PassChanges(flows=[("br", Delta(changed, {}, {}))])) == ()


def _entity(value: bytes) -> str:
    return DESIRED.cookies[without_rule(cookie(value))].entity


def test_meters_drift_as_flows_do() -> None:
    delta = Delta({65536: b"\0\0"}, {}, {})
    (found,) = find_drift(BEFORE, BEFORE, PassChanges(meters=[("br", delta)]))
    assert found.what == ("meter 65536 of bridge br is missing",)


def test_nothing_happened_where_nothing_changed() -> None:
    assert derive_events(BEFORE, BEFORE, PassChanges(), {}) == ((), {})
    assert derive_events(Pass(), replace(BEFORE, outcomes={}), PassChanges(), {}) == ((), {})


def test_a_topology_is_told_once_it_is_read_back_and_once_it_is_gone() -> None:
    nothing = done(DesiredState(), other=outcome())
    found, _ = derive_events(nothing, BEFORE, PassChanges(found=nothing.ovs), {})
    kinds = [one.kind for one in found]
    assert kinds.count(EventKind.PORT_PLUGGED) == kinds.count(EventKind.LINK_MADE) == 3
    assert kinds[0] == "bridge.made"
    assert found[-1].fields == {"generation": 1}
    again = done(lan=outcome(2))
    assert [one.kind for one in derive_events(BEFORE, again, PassChanges(), {})[0]] == ["topology.applied"]
    gone = replace(nothing, outcomes={"lan": Outcome(0, True, {}, {}, gone=True)})
    found, _ = derive_events(BEFORE, gone, PassChanges(found=BEFORE.ovs), {})
    assert {one.kind for one in found} == {"bridge.gone", "port.gone", "link.gone", "topology.destroyed"}


def test_many_of_a_kind_at_once_are_one_event_that_counts() -> None:
    many = tuple(NewEvent(EventKind.PORT_PLUGGED, f"port {n}", "t") for n in range(MAX_EVENTS_PER_KIND + 1))
    one = NewEvent(EventKind.BRIDGE_MADE, "a bridge", "t")
    first, second = coalesce_events((*many, one))
    assert (first.kind, first.fields, second) == ("port.plugged", {"count": MAX_EVENTS_PER_KIND + 1}, one)
    assert (
        first.message
        == f"{MAX_EVENTS_PER_KIND + 1} events of this kind occurred at once, and the first event was: port 0"
    )
    assert coalesce_events(many[:MAX_EVENTS_PER_KIND]) == many[:MAX_EVENTS_PER_KIND]
    journal = Journal()
    journal.record(first)
    assert journal.counts() == {EventKind.PORT_PLUGGED: MAX_EVENTS_PER_KIND + 1}


def domain(state: str, uuid: str = "u") -> Domain:
    return Domain("qemu:///system", f"vm-{uuid}", uuid, state, state == "running")


def test_domains_and_libvirts() -> None:
    was = ObservedDomains((domain("running"), domain("shut off", "gone")), (), {"lxc:///": "away"})
    now = ObservedDomains((domain("paused"), domain("running", "new")), (), {"qemu:///system": "silent"})
    found, _ = derive_events(replace(BEFORE, domains=was), replace(BEFORE, domains=now), PassChanges(), {})
    assert [(one.kind, one.message) for one in found] == [
        ("session.lost", "silent"),
        ("session.connected", "libvirt at lxc:/// is reachable"),
        ("domain.gone", "libvirt domain 'vm-gone' is no longer on this host"),
        ("domain.appeared", "libvirt domain 'vm-new' appeared in state 'running'"),
        ("domain.changed", "libvirt domain 'vm-u' changed its state from 'running' to 'paused'"),
    ]


def test_the_recorder_tells_ports_that_go_down_and_come_up_again_of_whose_they_are() -> None:
    recorder = Recorder(Journal())
    recorder.port("br", KEY.name, False)
    assert recorder.journal.last == 0, "nobody knows yet whose it is"
    recorder.passed(Pass(), BEFORE, PassChanges())
    start = recorder.journal.last
    for up in (True, False, False, True, True):
        recorder.port("br", KEY.name, up)
    recorder.port("br", "nobody's", False)
    found = recorder.journal.after(start).events
    assert [(one.kind, one.topology, one.entity) for one in found] == [
        ("port.down", *LINK),
        ("port.up", *LINK),
    ]


def test_the_recorder_tells_sessions(caplog: pytest.LogCaptureFixture) -> None:
    recorder = Recorder(Journal())
    recorder.passed(Pass(), replace(BEFORE, outcomes={}), PassChanges())
    recorder.session("br", True)
    recorder.session("br", False)
    found = recorder.journal.after(0).events
    assert [(one.kind, one.entity, one.fields["bridge"]) for one in found] == [
        ("session.connected", "nodes/br", "br"),
        ("session.lost", "nodes/br", "br"),
    ]
    (record,) = caplog.records
    assert record.__dict__["bridge"] == "br"
