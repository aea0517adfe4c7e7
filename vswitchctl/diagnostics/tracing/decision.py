"""Define the types that say whether a traced packet is delivered or dropped, and why."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.losses import Loss
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.model.document.nat import FLOATING_RULE
from vswitchctl.model.entity_id import split_entity
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import Verdict
from vswitchctl.pipeline import cookies
from vswitchctl.pipeline.trace_text import TraceStep


class Destination(NamedTuple):
    """The destination that a traced packet must reach to count as delivered.

    The packet must reach one of the receivers in `wanted`. If `anything` is true, any receiver is enough.

    - `end` is true if the destination is a declared endpoint.
    - `apart` names the destination's network if that network is isolated from the sender.
    - `floating` is the destination's virtual IP, if any.
    - `is_next_hop` is true if the wanted endpoints only forward the packet.
    """

    wanted: frozenset[str]
    end: bool = False
    apart: str = ""
    anything: bool = False
    floating: str = ""
    is_next_hop: bool = False


ANY_RECEIVER: Final = Destination(frozenset(), anything=True)


class Decision(NamedTuple):
    """The result of a packet trace, such as 'dropped', with its explanation.

    `decided` is the index of the trace step that determined the result, or None. If that step drops the
    packet, `reason` says why, and `brief` does so without naming a place. `unmatched` is true if the ACLs
    block the packet because no rule matches. `receivers` has the wanted ends that get a delivered packet.
    """

    verdict: Verdict
    sentence: str
    decided: int | None
    loss: Loss | None = None
    reason: str = ""
    brief: str = ""
    unmatched: bool = False
    receivers: frozenset[str] = frozenset()
    remarks: tuple[str, ...] = ()

    @property
    def is_miss(self) -> bool:
        """Check whether the packet misses its destination without meeting a rule that forbids it."""
        return self.verdict in ("dropped", "elsewhere")


class FlowOrigins:
    """Uses a flow's cookie to find the configuration that produced the flow, such as an ACL rule."""

    def __init__(self, names: HostNames, owners: Mapping[int, Owner]) -> None:
        self.names = names
        self._owners = owners

    def owner(self, step: TraceStep) -> tuple[Owner, int] | None:
        """Return the topology object and the rule that produced the flow in a trace step, or None."""
        return cookies.resolve(step.cookie, self._owners)

    def rule_words(self, owner: Owner, rule: int) -> str:
        """Return a phrase such as 'acl web rule 3 (two-tenants.yaml:31)'."""
        section, name = split_entity(owner.entity)
        noun = {"acls": "acl", "routers": "router", "networks": "network", "nodes": "bridge"}.get(section, "")
        if not rule:
            part = ""
        elif section != "routers":
            part = f" rule {rule}"
        else:
            part = f" route {rule}" if rule < FLOATING_RULE else ""
        return f"{noun} {name}".strip() + part + self.line(owner, rule)

    def line(self, owner: Owner, rule: int = 0) -> str:
        """Return ' (FILE:LINE)' for the declaration of an object or rule, or '' if it is unknown."""
        source = self.names.source(owner, rule)
        return f" ({source})" if source else ""


class Drop(NamedTuple):
    """The data needed to explain why a switch dropped a traced packet.

    `last` is the index of the packet's final step in the trace.
    """

    origins: FlowOrigins
    walk: Walk
    last: int
    packet: Packet
    source: Sender

    @property
    def step(self) -> TraceStep:
        return self.walk.steps[self.last]

    def with_reason(self, reason: str, line: str = "") -> Decision:
        """Return a trace result that reads 'dropped on bridge NAME: REASON'."""
        sentence = f"dropped on bridge {self.step.bridge}: {reason}{line}"
        return Decision("dropped", sentence, self.last, reason=reason + line, brief=reason)
