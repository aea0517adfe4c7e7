"""The API's answers about the traffic in the stored generations of a topology."""

from datetime import datetime
from typing import Annotated, Literal, NamedTuple

from pydantic import Field

from vswitchctl.model.views.common import View
from vswitchctl.model.views.plan import DeclaredChange, DeclaredPlan

_JoinedVms = Annotated[
    bool,
    Field(
        description=(
            "True if the answer may involve VMs that have joined by name. The history has no record of "
            "them, so each is judged by its present port group and address."
        )
    ),
]


class TrafficQuery(NamedTuple):
    """`source` and `to` are endpoints, IP addresses or 'outside'. A ping has no port."""

    source: str
    to: str
    protocol: str = "icmp"
    port: int | None = None


class _OfGeneration(View):
    generation: int
    time: datetime | None = Field(None, description="The time at which the generation was stored.")
    kind: str = Field(description="The kind of the generation, as in the list of the history.")
    by: str = Field("", description="The caller that made the change.")


class GenerationImpact(_OfGeneration):
    """The changes of a generation, compared with the generation before it."""

    topology: str
    declared: DeclaredPlan
    joined_vms: _JoinedVms = False


class Turn(_OfGeneration):
    """A generation in which the fate of some traffic changed."""

    summary: str = Field(description="A one-line summary of the whole generation.")
    changes: tuple[DeclaredChange, ...] = Field(
        (),
        description=(
            "The changes to which the new fate is due, with the lines of that generation. Empty if the "
            "topology was created or destroyed, or if the previous generation is unknown."
        ),
    )
    more: int = Field(0, description="The number of such changes that `changes` leaves out.")


class Horizon(View):
    """The limits of an answer. The generations before `generation` were not examined."""

    generation: int = Field(description="The oldest examined generation, or 0 if there is none.")
    time: datetime | None = Field(None, description="The time at which that generation was stored.")
    complete: bool = Field(True, description="False if the search has stopped at its work limit.")
    joined_vms: _JoinedVms = False


class TrafficPeriod(View):
    """Consecutive generations in which some traffic had the same fate. The next period ends it."""

    verdict: Literal["allowed", "undecided", "one-way", "blocked"] = Field(
        description=(
            "`allowed` means that a connection and its replies pass, and `one-way` that the rules drop only "
            "the replies. `undecided` means that the file does not decide it."
        )
    )
    scope: tuple[str, ...] = Field(
        (), description="The allowed traffic as it is sent, with its outside addresses and NAT addresses."
    )
    reason: str = Field(description="The reason for the verdict in the last generation of the period.")
    line: str | None = Field(None, description="The 'file:line' to which the reason refers.")
    begins: Turn
    last_generation: int


class TrafficHistory(View):
    """The fate of one kind of traffic in the stored generations of a topology."""

    topology: str
    periods: tuple[TrafficPeriod, ...] = Field(description="The periods, oldest first.")
    horizon: Horizon


class TraceHistory(View):
    """The earlier verdicts on a packet that is now blocked."""

    ended: Turn | None = Field(
        None, description="The generation that ended the permission. Null if no examined one allowed it."
    )
    certain: bool = Field(
        True, description="False if the file does not decide about the packet in an examined generation."
    )
    horizon: Horizon | None = None
    unknown: str = Field("", description="The reason why the history could not be read.")
