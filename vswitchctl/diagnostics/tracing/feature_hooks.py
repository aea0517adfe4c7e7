"""Define the hooks with which a feature's `trace.py` explains the path of a packet."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import ClassVar, NamedTuple

from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.decision import Decision, Drop, FlowOrigins
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.feature import Hooks
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.trace import Stage, StageKind, TraceRequest
from vswitchctl.pipeline.tables import Table
from vswitchctl.pipeline.trace_text import Output


class StageSteps(NamedTuple):
    """Consecutive steps of a packet through the tables of one stage.

    `numbers` has the indexes of the steps. `last_on_bridge` is the index of the packet's last step on the
    same bridge. `sender` is the endpoint behind the ingress port, or '' if the port has no endpoint.
    """

    numbers: list[int]
    last_on_bridge: int
    sender: str


class StageDefinition(NamedTuple):
    """A group of OpenFlow tables, and the function that describes the steps of a packet through them.

    If the tables drop the packet and `describe` does not report the drop, the engine adds a stage of `kind`.
    """

    kind: StageKind
    tables: tuple[Table, ...]
    describe: Callable[[Context, StageSteps], Iterable[Stage]]


@dataclass(frozen=True)
class TracedService:
    """A server that a feature connects to a network. A trace also follows the reply of the server."""

    endpoint: Callable[[str], str]
    """Return the name of the server's endpoint in a network."""
    complete_request: Callable[[TraceRequest, Headers, str], tuple[TraceRequest, Headers]]
    """Fill in the headers that a client with the given MAC address would send to the server.

    A packet that is not meant for the server stays unchanged.
    """
    explain_refusal: Callable[[str, Headers], str]
    """Return why the server of a network drops a packet, or '' if the server accepts the packet."""
    reply_addresses: Callable[[Topology, str, Headers], Headers]
    """Return the MAC and IP addresses with which the server of a network replies to a packet."""


@dataclass(frozen=True)
class TraceHooks(Hooks):
    """The explanations that a feature adds to a trace. A function returns None if it does not apply."""

    module: ClassVar[str] = "trace"

    stages: tuple[StageDefinition, ...] = ()
    drops: Mapping[int, Callable[[Drop], Decision | None]] = field(default_factory=dict)
    """`drops` maps a table ID to the function that explains why that table dropped a packet."""
    policy_tables: frozenset[int] = frozenset()
    """If several copies of a packet are dropped, the verdict prefers a drop in one of these tables."""
    find_allowing_step: Callable[[FlowOrigins, Walk, int], int | None] | None = None
    """Return the step whose rule allowed a packet. The last argument is the step that delivers the packet."""
    describe_crossing: Callable[[Context, Output, str], Stage | None] | None = None
    """Return the trace stage that describes how the packet travels to the named bridge."""
    services: tuple[TracedService, ...] = ()
