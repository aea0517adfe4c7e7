"""Dry run of a topology's flows: asks the switch whether it accepts them, before anything is stored or made.

Only new flows are tried, and one of each kind, so the cost is that of the change and not of the bridge. It
uses bundles that are discarded: openvswitch/ovs checks each flow as it is added to a bundle
(handle_bundle_add in ofproto/ofproto.c).
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from math import inf
from time import monotonic
from typing import NamedTuple

from vswitchctl.errors import Conflict, RetryableError, Unreachable
from vswitchctl.model.flow import Flow, FlowKey, FlowTable, FlowValue, PartedTable, cookie
from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import DesiredState, ObservedOvs, OvsBridgeSpec, Owner
from vswitchctl.model.topology import device_name
from vswitchctl.pipeline.cookies import resolve
from vswitchctl.pipeline.decode import describe
from vswitchctl.pipeline.decode_actions import actions_text
from vswitchctl.pipeline.kinds import HEAD, Kinds, by_action, unmetered
from vswitchctl.pipeline.kinds import Kind as FlowKind
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.host_state import PLAN_CACHE_TIMEOUT
from vswitchctl.reconcile.protocol import Ovs
from vswitchctl.time_scale import scaled

APPLY_SECONDS = scaled(10.0)
"""Timeout for ovs-vswitchd to make a bridge, which takes it some milliseconds."""


@contextmanager
def probe_bridge(ovs: Ovs, datapath: str, topology: str) -> Iterator[str]:
    """Make a temporary bridge where there is none of ours on a datapath to ask; it forwards nothing.

    It has our ownership mark and its topology's name: the next pass removes one that a crash leaves. Hold
    the loop's lock. Raises Unreachable where it is not made.
    """
    name = device_name("", "probe", datapath)
    spec = OvsBridgeSpec(Owner(topology, f"nodes/{name}"), datapath)
    add = Change(
        Kind.BRIDGE,
        Action.ADD,
        name,
        spec.owner,
        spec,
        None,
        "vswitchctl creates this temporary bridge to test which flows the datapath supports",
    )
    refused = ovs.apply([add])
    if refused:
        raise Unreachable(f"cannot create the temporary test bridge '{name}': {refused[0].message}")
    try:
        if not ovs.wait_applied(APPLY_SECONDS):
            raise Unreachable(
                "ovs-vswitchd did not create the temporary test bridge in time",
                "check that ovs-vswitchd is running: vswitchctl doctor",
            )
        yield name
    finally:
        with suppress(Unreachable):  # what the bridge refused is to be told; the next pass removes it
            ovs.apply(
                [
                    Change(
                        Kind.BRIDGE,
                        Action.REMOVE,
                        name,
                        spec.owner,
                        None,
                        spec,
                        "the datapath test has finished",
                    )
                ]
            )


FEW = 3

Rehearse = Callable[[FlowTable], Mapping[FlowKey, str]]
"""Flows -> those that a switch refuses, with its reason."""


class NewFlows(NamedTuple):
    """Flows that a bridge is to get. there: whether it can be asked itself. target: all its desired flows."""

    bridge: str
    spec: OvsBridgeSpec
    there: bool
    flows: FlowTable
    target: PartedTable


class Refused(NamedTuple):
    """Flows that a switch refuses for one reason. entities: what they are for -> its line, if known.

    what: an action or a match. app: the one that the flows belong to, and in which table.
    """

    bridge: str
    datapath: str
    entities: tuple[tuple[str, str | None], ...]
    what: str
    app: str
    table: str
    code: str

    @property
    def found(self) -> str:
        """The refusal as a sentence, without the entities."""
        where = "kernel" if self.datapath == "system" else "userspace"
        return (
            f"the {where} datapath of bridge '{self.bridge}' does not support the {self.what}. App "
            f"'{self.app}' needs this feature in table {self.table} (error: {self.code})"
        )

    @property
    def remedy(self) -> str:
        if self.datapath == "system":
            return (
                f"write 'datapath: netdev' for bridge '{self.bridge}', or uninstall the package that "
                f"provides app '{self.app}'"
            )
        return f"uninstall the package that provides app '{self.app}'"


def refuse_flows(loop: LoopHandle, candidate: Stored, desired: DesiredState, ovs: ObservedOvs) -> None:
    """Raise Conflict where a switch of this host would refuse new flows of the candidate.

    desired: of the host, with the candidate. Where no switch answers nothing is refused, for flows wait for
    one. Nor are flows that the topology has already: it can be mended step by step. Pause the loop first.
    """
    known = loop.snapshot().last_pass.desired.flows
    with suppress(RetryableError), closing(Rehearsal(loop, candidate, desired, ovs)) as rehearsal:
        for bridge, spec, target in _bridges(candidate, desired):
            there = ovs.owned.bridges.get(bridge)
            stays = there is not None and there.datapath_type == spec.datapath_type
            with suppress(RetryableError):
                if not stays:
                    coming = target.whole
                elif bridge in known:
                    coming = _new(*target.changed_since(known[bridge]))
                else:
                    coming = _new(loop.flows(bridge).owned, target)
                for one in rehearsal.refused(NewFlows(bridge, spec, stays, coming, target)):
                    named = ", ".join(f"{name} ({at})" if at else name for name, at in one.entities[:FEW])
                    more = f" and {len(one.entities) - FEW} more" if len(one.entities) > FEW else ""
                    raise Conflict(f"{named}{more}: {one.found}", one.remedy)


def refused_flows(loop: LoopHandle, stored: Stored) -> Iterator[Refused]:
    """Refusals of declared flows that are missing. Pause the loop first. Raises Unreachable, ApplyError."""
    desired, ovs = loop.snapshot().last_pass.desired, loop.ovs.read()
    for bridge, spec, target in _bridges(stored, desired):
        if bridge in ovs.owned.bridges and not loop.preview.is_in_sync(bridge):
            missing = _new(loop.flows(bridge).owned, target)
            with closing(Rehearsal(loop, stored, desired, ovs)) as rehearsal:
                yield from rehearsal.refused(NewFlows(bridge, spec, True, missing, target))


def _bridges(stored: Stored, desired: DesiredState) -> Iterator[tuple[str, OvsBridgeSpec, PartedTable]]:
    for bridge in sorted(desired.flows):
        spec = desired.ovs.bridges[bridge]
        if spec.owner.topology == stored.topology.name:
            yield bridge, spec, desired.flows[bridge]


def _new(was: Mapping[FlowKey, FlowValue], now: Mapping[FlowKey, FlowValue]) -> FlowTable:
    return {key: value for key, value in now.items() if was.get(key) != value}


class Rehearsal:
    """Tries the flows of several bridges. What a datapath has accepted for one is not tried for the next.

    Close it: a temporary bridge, of which each datapath needs one at most, exists until then. What the
    last one accepted holds for as long as the apply of a plan is expected.
    """

    def __init__(self, loop: LoopHandle, stored: Stored, desired: DesiredState, ovs: ObservedOvs) -> None:
        self._loop = loop
        self._stored = stored
        self._desired = desired
        self._ovs = ovs
        self._kind = Kinds().of
        self._accepted = defaultdict[str, set[FlowKind]](set)
        self._probes: dict[str, str] = {}
        self._made = ExitStack()

    def close(self) -> None:
        """Remove temporary bridges. Raises Unreachable."""
        self._made.close()

    def refused(self, question: NewFlows) -> list[Refused]:
        """Group the refusals by reason. Raises Unreachable, ApplyError."""
        kinds = defaultdict[FlowKind, list[FlowKey]](list)
        for key, value in question.flows.items():
            kinds[self._kind(key, value)].append(key)
        datapath, bridge = question.spec.datapath_type, self._bridge_to_ask(question)
        accepted, (asked, known) = (
            self._accepted[datapath],
            self._loop.preview.probed.get(datapath, (-inf, set())),
        )
        if bridge is None and monotonic() < asked + PLAN_CACHE_TIMEOUT:
            accepted |= known & kinds.keys()
        some = {
            keys[0]: unmetered(question.flows[keys[0]])
            for of_kind, keys in kinds.items()
            if of_kind not in accepted
        }
        if not some:
            return []
        alike = defaultdict[tuple[str, str, str, str], list[tuple[str, str | None]]](list)
        rehearse = self._ask(question, bridge)
        refusals = rehearse(some)
        for key, said in refusals.items():
            flows = [Flow(one, question.flows[one]) for one in kinds[self._kind(key, question.flows[key])]]
            code = next(iter(re.findall(r"OFP[A-Z]+_[A-Z_]+", said)[-1:]), said)
            about = (
                _culprit(Flow(key, some[key]), rehearse),
                _app(question, key),
                describe(flows[0]).table_name,
            )
            alike[*about, code] += [
                _entity(self._stored, flow, self._desired, question.bridge) for flow in flows
            ]
        accepted |= kinds.keys() - {self._kind(key, question.flows[key]) for key in refusals}
        if bridge is None:
            self._loop.preview.probed[datapath] = monotonic(), accepted
        place = question.bridge, datapath
        return [Refused(*place, tuple(dict.fromkeys(names)), *about) for about, names in alike.items()]

    def _bridge_to_ask(self, question: NewFlows) -> str | None:
        """The bridge itself, or another one of ours on its datapath; None where none has a session."""
        datapath = question.spec.datapath_type
        alike = [
            name for name, one in sorted(self._ovs.owned.bridges.items()) if one.datapath_type == datapath
        ]
        able = (question.bridge, *alike) if question.there else alike
        return next((name for name in able if self._loop.openflow.connected(name)), None)

    def _ask(self, question: NewFlows, bridge: str | None) -> Rehearse:
        """Rehearse on this bridge, or else on a temporary one."""
        datapath, openflow = question.spec.datapath_type, self._loop.openflow
        if bridge is not None:
            return lambda flows: {one.key: one.message for one in openflow.rehearse(bridge, flows)}
        if datapath not in self._probes:
            made = probe_bridge(self._loop.ovs, datapath, question.spec.owner.topology)
            self._probes[datapath] = self._made.enter_context(made)
        probe = self._probes[datapath]
        return lambda flows: {one.key: one.message for one in openflow.rehearse_apart(probe, flows)}


def _culprit(flow: Flow, rehearse: Rehearse) -> str:
    """What of a refused flow the switch cannot do: each of its actions is tried by itself."""
    for action, alone in by_action(flow.value):
        if rehearse({flow.key: alone}):
            return f"action '{actions_text(action)}'"
    said = describe(flow)
    only_match = rehearse({flow.key: flow.value[:HEAD]})
    return f"match '{said.match_text}'" if only_match else f"actions '{said.actions_text}'"


def _app(question: NewFlows, key: FlowKey) -> str:
    return next(
        name for name, parts in question.target.apps.items() if any(key in one for one in parts.values())
    )


def _entity(stored: Stored, flow: Flow, desired: DesiredState, bridge: str) -> tuple[str, str | None]:
    """What a flow is for, and its line. One without a known owner belongs to the bridge."""
    found = resolve(cookie(flow.value), desired.cookies)
    entity, rule = (f"nodes/{bridge}", 0) if found is None else (found[0].entity, found[1])
    return entity, stored.source(entity, rule)
