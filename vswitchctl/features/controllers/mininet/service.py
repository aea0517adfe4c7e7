"""Answer a trace or a flow query with the usual services, but from the lab that Mininet runs now."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import cast

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.service import FlowService
from vswitchctl.diagnostics.flows.switch_stats import SwitchStatsService
from vswitchctl.diagnostics.tracing.trace import TraceService
from vswitchctl.drivers.netlink.whole_stack import read_stack
from vswitchctl.drivers.netns import naming_namespaces
from vswitchctl.drivers.openflow.visitor import Visitor
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import UserError
from vswitchctl.features.controllers.mininet.as_topology import NAME, describe_lab, list_caveats
from vswitchctl.features.controllers.mininet.faults import list_disconnected
from vswitchctl.features.controllers.mininet.observe import (
    RUN_DIRECTORY,
    Host,
    Switch,
    read_hosts,
    read_switches,
)
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.identifiers import split_qualified_name
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import DesiredState, OvsState
from vswitchctl.model.views.trace import TraceRequest, TraceView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.runtime import sandbox
from vswitchctl.topology.resolved.endpoints import list_endpoints
from vswitchctl.topology.resolved.lookup import named_nodes


class _StandIn:
    """Takes the place of the reconcile loop, for services that only read its results and its bridges."""

    def __init__(self, names: HostNames, openflow: Visitor) -> None:
        self.host = names.host
        self.openflow = openflow
        self._desired = DesiredState(ovs=OvsState(dict(names.bridges), dict(names.ports)))

    def snapshot(self) -> Snapshot:
        return Snapshot(last_pass=Pass(number=1, desired=self._desired))

    def begun(self) -> int:
        return 1

    def at(self, _bridge: str) -> _StandIn:
        return self


class _LabFlows(FlowService):
    def __init__(self, names: HostNames, loop: LoopHandle) -> None:
        super().__init__(cast(Database, None), loop)  # Only `names` reads the database.
        self._names = names

    def names(self) -> HostNames:
        return self._names


class Lab:
    """The network that Mininet runs at the time of one request."""

    def __init__(self, host: str, switches: Mapping[str, Switch], hosts: Sequence[Host]) -> None:
        self._switches = switches
        self._root = read_stack()
        self._hosts = hosts
        self.names = describe_lab(switches, self._root, self._hosts, host)
        visitor = Visitor(RUN_DIRECTORY, {name: switch.dpid for name, switch in switches.items()})
        self._loop = cast(LoopHandle, _StandIn(self.names, visitor))

    @cached_property
    def flows(self) -> FlowService:
        return _LabFlows(self.names, self._loop)

    @cached_property
    def switch_stats(self) -> SwitchStatsService:
        return SwitchStatsService(self.flows.names, self._loop)

    def trace(self, request: TraceRequest) -> TraceView:
        self._refuse_unclear_hosts(request)
        caveats = {NAME: list(list_caveats(self._switches, self._root, self._hosts, request.size))}
        flows = _LabFlows(replace(self.names, caveats=caveats), self._loop)
        faults = tuple(fault.as_health() for fault in list_disconnected(self._switches))
        service = TraceService(flows, self._loop, Unixctl(RUN_DIRECTORY), health=lambda _: faults)
        with naming_namespaces({host.name: host.namespace for host in self._hosts}):
            return service.trace(request).view

    def _refuse_unclear_hosts(self, request: TraceRequest) -> None:
        counts = Counter(host.name for host in self._hosts)
        for name, count in counts.items():
            if count > 1:
                raise UserError(f"{count} hosts of Mininet have the name {name}", "run only one Mininet")
        linked = {endpoint.node_name for endpoint in list_endpoints(self.names.intent[NAME].topology)}
        for text in (request.source, request.to or ""):
            _, name = split_qualified_name(text)
            if name in counts and name not in linked:
                raise UserError(
                    f"cannot trace the packets of {name}, because it has no link to an Open vSwitch bridge",
                    "trace between hosts that are linked to such a switch",
                )


def find_lab(host: str, read_intent: Callable[[], Intent], *names: str | None) -> Lab | None:
    """Return the lab of a sandbox if it has one of these nodes, or else if no topology is applied."""
    if not sandbox.is_inside():
        return None
    switches = read_switches()
    hosts = read_hosts()
    if not switches and not hosts:
        return None
    lab = Lab(host, switches, hosts)
    intent = read_intent()
    own = [name for name in names if name and named_nodes(lab.names.intent, name)]
    for name in own:
        if matches := named_nodes(intent, name):
            stored, _ = matches[0]
            raise UserError(
                f"both Mininet and topology {stored.topology.name} have a node named '{name}'",
                f"write {NAME}/{name} or {stored.topology.name}/{name}",
            )
    return lab if own or not intent else None
