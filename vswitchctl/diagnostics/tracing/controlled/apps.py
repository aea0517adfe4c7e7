"""Give one trace the flows of the local bridges that have a controller, and the records of their apps."""

import time
from collections.abc import Iterator
from typing import NamedTuple

from vswitchctl.diagnostics.flows.app_lines import AppLines, exact_values, normal_match
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.query import FlowViewer, FoundFlow
from vswitchctl.diagnostics.tracing.guarded_switch import GuardedSwitch
from vswitchctl.model.flow import CountedFlow
from vswitchctl.model.views.flows import FlowView
from vswitchctl.pipeline.trace_text import TraceStep
from vswitchctl.runtime.app_record import AppState, Lines, Message, Setting

PACKET_OUT = -1
"""The table of a step that stands for a packet-out."""


class Origin(NamedTuple):
    """The lines that have sent a packet-out, and a phrase such as '3 s ago'."""

    lines: Lines
    age: str


class Apps:
    """The methods find nothing for the bridge of another host."""

    def __init__(self, names: HostNames, switch: GuardedSwitch) -> None:
        self._names = names
        self._switch = switch
        self._viewer = FlowViewer(names, {})
        self.record = AppLines(names, switch.datapath_id)
        self.packet_outs: dict[TraceStep, Origin] = {}
        self.client_port = 0
        """The source port of a real connection like the traced one, if an app has sent flows for it."""
        self.may_read_flags = False
        """Whether a flow or an app may have looked at the TCP flags of a traced packet."""
        self.now = time.monotonic()

    def describe_age(self, moment: float) -> str:
        seconds = max(1, round(self.now - moment))
        return f"{seconds} s ago" if seconds < 120 else f"{seconds // 60} min ago"

    def flows(self, bridge: str) -> list[CountedFlow]:
        return self._switch.flows(bridge) if bridge in self._names.bridges else []

    def view(self, bridge: str, flow: CountedFlow) -> FlowView:
        view = self._viewer.view(FoundFlow(bridge, flow))
        return self.record.add_to_single(view, self._switch.read_at[bridge])

    def similar_flows(self, step: TraceStep) -> Iterator[FlowView]:
        """Yield the few flows whose bytes resemble the flow of a step, without decoding the others."""
        beginning = bytes([step.table]) + (step.priority or 0).to_bytes(2)
        flows = [flow for flow in self.flows(step.bridge) if flow.key.startswith(beginning)]
        for value in exact_values(normal_match(step.match)):
            flows = [flow for flow in flows if value in flow.key]
        for flow in sorted(flows, key=lambda flow: len(flow.key)):
            yield self.view(step.bridge, flow)

    def bridge_with(self, dpid: int, beside: str) -> str:
        """Return the bridge with a datapath ID in the topology of another bridge, or ''."""
        topology = self._names.bridge(beside).owner.topology
        for name, spec in self._names.bridges.items():
            if spec.controller and spec.owner.topology == topology and self._switch.datapath_id(name) == dpid:
                return name
        return ""

    def state(self, bridge: str) -> AppState:
        return self.record.ask(bridge, AppState, "state") or AppState()

    def rejected(self, bridge: str) -> list[Message]:
        return self.record.ask_about(bridge, list[Message], "rejected") or []

    def settings(self, bridge: str, kind: str) -> dict[int, Setting]:
        settings = self.record.ask_about(bridge, list[Setting], "settings") or []
        return {setting.number: setting for setting in settings if setting.kind == kind}
