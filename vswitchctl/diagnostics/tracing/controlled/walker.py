"""Follow every copy of a packet through the bridges of a user's controller."""

import re
from collections import defaultdict
from contextlib import suppress
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from typing import Any

from vswitchctl.diagnostics.tracing.controlled.apps import PACKET_OUT, Origin
from vswitchctl.diagnostics.tracing.controlled.packet_ins import (
    Observation,
    carry_over,
    find_client_port,
    find_observation,
    read_packet_out,
)
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.equal_paths import lookup_of
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.losses import Losses
from vswitchctl.diagnostics.tracing.namespace_state import has_address
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.path import PendingTrace, Walker
from vswitchctl.diagnostics.tracing.translations import ADDRESS_FIELDS
from vswitchctl.diagnostics.tracing.walk import Choice, Crossing, Egress, Ending, Stop, Walk
from vswitchctl.errors import UserError
from vswitchctl.pipeline.controller_trace import BLOCKED_INPUT, Handling, parse_handling
from vswitchctl.pipeline.field_text import parse_pairs
from vswitchctl.pipeline.trace_text import Output, TraceStep, flow_text
from vswitchctl.runtime.app_record import Message
from vswitchctl.runtime.differences import only_keys, without_keys

_LOCAL = 0xFFFE
"""A flood includes the bridge's own port (OFPP_LOCAL), which leads to no endpoint."""

_BLOCKED_ROW = re.compile(r"(?im)^ +(\S+) +\w+ +(blocking|listening|learning|discarding) ")
_STP_NAME_LENGTH = 10
"""`stp/show` and `rstp/show` list a port with this much of its name, its role and its state."""


class ControllerWalker(Walker):
    """A `Walker` that does not stop at the bridges of a controller."""

    def __init__(self, hosts: Hosts, source: Sender, *arguments: Any) -> None:
        super().__init__(hosts.appctl, hosts.names, *arguments, datapath_ports=hosts.datapath_ports)
        self._hosts = hosts
        self._source_end = source.end
        self._topology = source.topology
        self._losses = Losses(hosts, source, self._walk, self._packet.size, self._packet.ip_version)
        self._runs: dict[tuple[str, frozenset[tuple[str, str]]], PendingTrace] = {}
        self._replayed = set[float]()

    def _ends_at(self, bridge: str) -> bool:
        return bridge in self._names.controlled and not self._hosts.may_enter(bridge)

    def _process_trace(self, pending: PendingTrace, text: str) -> None:
        if pending.bridge not in self._names.controlled:
            if pending.after in self._walk.controlled:  # Conntrack sees what the controller's flows have set.
                rewritten = only_keys(parse_pairs(pending.flow), ADDRESS_FIELDS)
                self._packet = replace(self._packet, fields=self._packet.fields | rewritten)
            super()._process_trace(pending, text)
            return
        handling = parse_handling(pending.bridge, text)
        last = self._record_lookups(pending, handling)
        if self._hosts.is_down(pending.bridge, int(parse_pairs(pending.flow)["in_port"])):
            self._stop(Ending.LOST, last, "the input port is down")
            return
        self._follow_handling(pending, handling, last, parse_pairs(pending.flow)["in_port"])

    def _follow_handling(self, pending: PendingTrace, handling: Handling, last: int, in_port: str) -> None:
        if handling.to_controller or "tcp_flags" in handling.examined:
            self._hosts.apps.may_read_flags = True
        ports = {number: port for port, number in self._hosts.datapath_ports(pending.bridge).items()}
        copies = [
            (ports.get(port, 0), fields) for port, fields in handling.copies if ports.get(port) != _LOCAL
        ]
        for port, fields in copies:
            self._follow_copy(Egress(pending.bridge, port, last, tag=0, destination=""), fields)
        if handling.unknown:
            self._stop(Ending.UNKNOWN, last, f"the action {handling.unknown}")
        elif handling.to_controller:
            self._follow_packet_in(pending, last, in_port, handling.to_controller)
        elif not copies:
            self._stop(Ending.DROPPED, last, self._explain_drop(pending.bridge, in_port, handling))

    def _explain_drop(self, bridge: str, in_port: str, handling: Handling) -> str:
        """Open vSwitch drops without a remark if spanning tree blocks the input port (xlate_actions).

        It skips the actions as it does for a controller's block, or runs them in vain if the port learns.
        NORMAL leaves a blocked port out of a flood without a remark too.
        """
        reason = handling.drop_reason
        blocked = self._read_blocked_states(bridge)
        name = self._names.port_names.get((bridge, int(in_port)), "") if in_port.isdecimal() else ""
        state = blocked.get(name[:_STP_NAME_LENGTH])
        if state == "learning" or (state and reason == BLOCKED_INPUT):
            return "spanning tree blocks the input port"
        if blocked and "NORMAL" in handling.steps[-1].actions and "spanning tree" not in reason:
            return f"{reason}, and spanning tree blocks a port of that bridge"
        return reason

    def _read_blocked_states(self, bridge: str) -> dict[str, str]:
        """Return the state of each port that spanning tree blocks on a local bridge, by its cut name."""
        for command in () if self._hosts.host_of(bridge) else ("stp/show", "rstp/show"):
            with suppress(UserError):  # The bridge does not run this protocol.
                rows = _BLOCKED_ROW.findall(self._hosts.appctl(bridge, command, bridge))
                return {name: state.lower() for name, state in rows}
        return {}

    def _follow_packet_in(
        self, pending: PendingTrace, step: int, in_port: str, fields: dict[str, str]
    ) -> None:
        """Continue as the app did with the last real packet of this kind."""
        apps = self._hosts.apps
        if apps.record.started(pending.bridge) is None or not in_port.isdecimal():
            self._stop(Ending.CONTROLLER, step)
            return
        seen = find_observation(apps, pending.bridge, int(in_port), fields, self._packet.assumed)
        if seen is None:
            self._stop(Ending.UNOBSERVED, step)
            return
        packet_in = seen.packet_in
        is_repeated = packet_in.time in self._replayed
        self._replayed.add(packet_in.time)
        self._walk.packet_ins[step] = packet_in
        apps.client_port = apps.client_port or find_client_port(seen, self._packet.assumed)
        messages = () if is_repeated else packet_in.sent
        followed = [self._follow_packet_out(pending, step, fields, seen, message) for message in messages]
        if packet_in.exception:
            self._stop(Ending.RAISED, step)
        elif not any(followed) or any(
            message.error and message.kind == "OFPPacketOut" for message in messages
        ):
            self._stop(Ending.HANDLED, step)

    def _follow_packet_out(
        self, pending: PendingTrace, step: int, fields: dict[str, str], seen: Observation, message: Message
    ) -> bool:
        """Follow a message if it is a packet-out with the traced packet, and return whether it is one."""
        apps = self._hosts.apps
        out = read_packet_out(message)
        if out is None or out.damage:
            return False
        bridge = apps.bridge_with(message.dpid, pending.bridge)
        sent = carry_over(fields, seen.fields, out.fields, may_answer=bool(self._packet.resolves))
        if not bridge or sent is None:
            return False
        flow = flow_text(sent | {"in_port": out.in_port})
        try:
            text = self._appctl(
                bridge, "ofproto/trace-packet-out", bridge, self._with_hash(flow, bridge), out.actions
            )
        except UserError:  # The actions have no text that Open vSwitch reads.
            return False
        handling = parse_handling(bridge, text, TraceStep(bridge, PACKET_OUT, flow, None, 0, ()))
        apps.packet_outs[handling.steps[0]] = Origin(message.lines, apps.describe_age(seen.packet_in.time))
        run = PendingTrace(bridge, pending.flow if bridge == pending.bridge else flow, None, step)
        self._follow_handling(run, handling, self._record_lookups(run, handling), out.in_port)
        return True

    def _stop(self, ending: Ending, step: int, reason: str = "") -> None:
        self._walk.stops.append(Stop(ending, step, reason))

    def _record_lookups(self, pending: PendingTrace, handling: Handling) -> int:
        """Add the lookups of a run to the path, and return the index of the last one."""
        walk = self._walk
        if pending.crossing is not None:
            walk.crossings[len(walk.steps)] = pending.crossing
        walk.examined.setdefault(pending.bridge, set()).update(handling.examined)
        walk.controlled.update(enumerate(handling.steps, len(walk.steps)))
        blank = TraceStep(pending.bridge, table=0, match=pending.flow, priority=None, cookie=0, actions=())
        self._append_steps([blank] * len(handling.steps), pending.after)
        last = len(walk.steps) - 1
        if handling.hashes > 1:
            walk.choices[last] = Choice(pending.bridge, handling.hashes, tuple(handling.steps))
        return last

    def _follow_copy(self, exit_: Egress, fields: dict[str, str]) -> None:
        end = self._names.port_peers.get((exit_.bridge, exit_.port))
        if end is None:
            self._stop(Ending.UNKNOWN, exit_.step, "a port that the topology does not declare")
        elif end in self._names.bridges:
            self._cross_link(exit_, end, fields)
        elif self._hosts.is_down(exit_.bridge, exit_.port):
            self._stop(Ending.DROPPED, exit_.step, f"the port to {end} is down")
        elif mismatch := self._find_mismatch(end, fields):
            self._walk.stops.append(Stop(Ending.IGNORED, exit_.step, mismatch, end))
        else:
            self._walk.arrive(end, exit_, fields)

    def _find_mismatch(self, end: str, fields: dict[str, str]) -> str:
        """Return the header for which an endpoint discards a frame, or ''."""
        mac = fields["dl_dst"]
        # Linux takes no TCP from a multicast frame (tcp_v4_rcv in net/ipv4/tcp_ipv4.c).
        is_for_all = Packet(fields).is_for_group and "tcp_dst" not in fields
        if not is_for_all and mac != self._topology.endpoint_mac(end):
            return f"the destination MAC address {mac}"
        if fields.get("dl_vlan", "0") != "0" and "dl_vlan" not in self._packet.fields:
            return f"the VLAN tag {fields['dl_vlan']}"
        if self._packet.resolves and (mismatch := self._find_neighbour_mismatch(end, fields)):
            return mismatch
        own = self._topology.endpoints()[end].bare_ips
        _, original = self._packet.addresses
        _, address = replace(self._packet, fields=fields).addresses
        if original not in own or address in own or has_address(self._hosts, self._topology, end, address):
            return ""
        return f"the destination address {address}"

    def _find_neighbour_mismatch(self, end: str, fields: dict[str, str]) -> str:
        """Return the header for which ARP or neighbour discovery does not serve its purpose, or ''."""
        wanted = self._packet.resolves
        if "icmp6" in fields and fields["nw_ttl"] != "255":  # RFC 4861 section 7.1
            return f"the hop limit {fields['nw_ttl']}"
        is_answer_traced = self._packet.announced[0] == wanted
        if is_answer_traced or end == self._source_end:
            address, _ = Packet(fields).announced
            return "" if address == wanted else f"the sender address {address}"
        if fields.get("arp_op") != "1" and fields.get("icmpv6_type") != "135":
            return "the type of an answer"
        target = fields.get("arp_tpa") or fields.get("nd_target")
        return "" if target == wanted else f"the target address {target}"

    def _cross_link(self, exit_: Egress, bridge: str, fields: dict[str, str]) -> None:
        port = self._find_peer_port(Output(exit_.bridge, exit_.port, None, exit_.step), bridge)
        if port is None:
            self._stop(Ending.DROPPED, exit_.step, f"the link has no port on bridge {bridge}")
            return
        crossing = Crossing(exit_, bridge, port)
        if any(self._losses.at_crossing(crossing)):  # A failed link also breaks a loop.
            self._walk.stops.append(Stop(Ending.LOST, exit_.step, crossing=crossing))
            return
        if self._hosts.is_down(exit_.bridge, exit_.port):
            self._stop(Ending.LOST, exit_.step, f"the port to {bridge} is down")
            return
        fields = fields | {"in_port": str(port)}
        # A copy that enters a port again is not traced again, even if its TTL has fallen.
        state = bridge, frozenset(without_keys(fields, ["nw_ttl"]).items())
        if state not in self._runs:
            self._runs[state] = PendingTrace(bridge, flow_text(fields), None, exit_.step, crossing)
            self._pending.append(self._runs[state])
        self._walk.forwarded.append((exit_.step, (bridge, self._runs[state].flow)))


def find_loop(walk: Walk) -> list[int]:
    """Return the steps that send a copy around one loop, in order, or nothing if there is none."""
    step_of_run = {lookup_of(walk, number): number for number in walk.controlled}
    senders = defaultdict[int, list[int]](list)
    for step, run in walk.forwarded:
        if run in step_of_run:
            senders[step_of_run[run]].append(step_of_run[lookup_of(walk, step)])
    try:
        TopologicalSorter(senders).prepare()
    except CycleError as error:
        return list(error.args[1][:-1])
    return []
