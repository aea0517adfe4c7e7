"""Find out whether a path depends on something that the trace has only assumed."""

from collections.abc import Iterator, Sequence

from vswitchctl.diagnostics.flows.would_match import oxm_fields
from vswitchctl.diagnostics.tracing.controlled.apps import PACKET_OUT
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.model.flow import priority, table_id
from vswitchctl.pipeline.field_catalog import ALL_FIELDS, FIELD_ID_BITS
from vswitchctl.pipeline.trace_text import TraceStep

SAME_BEHAVIOUR = "the app treats these packets as it did the last time"

_EPHEMERAL = 0x8000
"""Every source port that Linux chooses has this bit (net.ipv4.ip_local_port_range)."""


def assume_port(port: object) -> str:
    return f"the client's port is {port}"


def list_conditions(hosts: Hosts, walk: Walk, packet: Packet, numbers: Sequence[int]) -> Iterator[str]:
    for number in numbers:
        step = walk.controlled.get(number)
        if step is None:
            continue
        if step.table == PACKET_OUT:
            yield SAME_BEHAVIOUR
            continue
        for name in sorted(packet.assumed & walk.examined[step.bridge]):
            if hosts.host_of(step.bridge) or _tells_apart(hosts, step, name):
                yield "the flow label is 0" if name == "ipv6_label" else assume_port(packet.fields[name])


def _tells_apart(hosts: Hosts, step: TraceStep, name: str) -> bool:
    """Check whether a flow that can win a lookup matches only some of the values that a sender may choose.

    `fixed` has the bits that are 1 in every such value. A flow that demands a 0 in one of them matches none,
    and a flow whose mask has no other bits matches all. Any other flow on this field tells them apart.
    """
    wanted = ALL_FIELDS[name].header & FIELD_ID_BITS
    fixed = 0 if name == "ipv6_label" else _EPHEMERAL
    for flow in hosts.apps.flows(step.bridge):
        if table_id(flow.key) != step.table or priority(flow.key) < (step.priority or 0):
            continue
        for field, value, mask in oxm_fields(flow.key[3:]):  # The match follows the table and the priority.
            is_possible = value & fixed == mask & fixed
            if field == wanted and is_possible and mask & ~fixed:
                return True
    return False
