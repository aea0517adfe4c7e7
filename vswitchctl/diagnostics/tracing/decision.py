"""Define the verdict on a traced packet, and the data that features need to explain the verdict."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.losses import Loss
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.model.document.nat import FLOATING_RULE
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import Verdict
from vswitchctl.pipeline import cookies
from vswitchctl.pipeline.trace_text import TraceStep


class Decision(NamedTuple):
    """The verdict on a traced packet.

    `decided` is the index of the trace step that determined the verdict, if there is such a step. `reason`
    says why that step drops the packet.
    """

    verdict: Verdict
    sentence: str
    decided: int | None
    loss: Loss | None = None
    reason: str = ""


class FlowOrigins:
    """A lookup for the topology entity and the rule from which a flow was compiled.

    `owners` maps each cookie, without its rule number, to an entity.
    """

    def __init__(self, names: HostNames, owners: Mapping[int, Owner]) -> None:
        self.names = names
        self._owners = owners

    def owner(self, step: TraceStep) -> tuple[Owner, int] | None:
        """Return the entity and the rule of a step's flow, or None if the flow is unknown."""
        return cookies.resolve(step.cookie, self._owners)

    def rule_words(self, owner: Owner, rule: int) -> str:
        """Return a phrase such as 'acl web rule 3 (two-tenants.yaml:31)'."""
        section, _, name = owner.entity.partition("/")
        noun = {"acls": "acl", "routers": "router", "networks": "network", "nodes": "bridge"}.get(section, "")
        words = {"routers": f" route {rule}"} if rule < FLOATING_RULE else {"routers": ""}
        part = words.get(section, f" rule {rule}") if rule else ""
        return f"{noun} {name}".strip() + part + self.line(owner, rule)

    def line(self, owner: Owner, rule: int = 0) -> str:
        """Return ' (FILE:LINE)' for an entity or its rule, or '' if the line is unknown."""
        source = self.names.source(owner, rule)
        return f" ({source})" if source else ""


class Drop(NamedTuple):
    """A packet that the flows drop. `last` is the index of the step at which the packet's path ends."""

    origins: FlowOrigins
    walk: Walk
    last: int
    packet: Packet
    source: Sender

    @property
    def step(self) -> TraceStep:
        return self.walk.steps[self.last]

    def with_reason(self, reason: str) -> Decision:
        """Return the decision that the bridge drops the packet for this reason."""
        sentence = f"dropped on bridge {self.step.bridge}: {reason}"
        return Decision("dropped", sentence, self.last, reason=reason)
