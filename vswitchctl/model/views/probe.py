"""API views of probes, which are real packets that a host sends from the port of an endpoint."""

from typing import Final, Literal

from pydantic import Field

from vswitchctl.model.views.common import RequestBody, View

MAX_SIGHTINGS: Final = 64

Outcome = Literal[
    "answered", "refused", "rejected", "silent", "wrong-mask", "misrouted", "unanswered", "too-large",
    "diverged", "unknown", "not-sent",
]  # fmt: skip


class ProbeResult(View):
    """The result of sending a real packet."""

    outcome: Outcome = Field(description="The kind of result. Only `answered` is a success.")
    sentence: str = Field(description="What was observed, what that suggests, and what to do next.")
    observations: tuple[str, ...] = Field((), description="What was seen of each packet, in order.")
    guest: str = Field("", description="The endpoint in which to look for the cause, if any.")


class ProbeSide(RequestBody):
    """One end of a probe, as the trace expects it to behave. `next_mac` is empty if it is not known."""

    end: str
    host: str
    address: str
    peer: str
    next_hop: str = ""
    mac: str = ""
    next_mac: str = ""


class ProbePlan(RequestBody):
    """A SYN or an echo request that may be sent."""

    topology: str
    entry: str = Field(description="The endpoint at whose port the packet enters.")
    near: ProbeSide
    far: ProbeSide | None = Field(description="The packet's last port, or null if the switch itself answers.")
    is_at_guest: bool = Field(description="True if that port belongs to the destination itself.")
    doubt: str = Field(description="The reason why the packet might rightly miss that port, if any.")
    unresolved: str = Field("", description="An address whose MAC address a router on the way lacks, if any.")
    ports: tuple[int, int] | None = Field(description="The ports of a SYN, or null for an echo request.")
    far_port: str = Field(description="The destination port after NAT.")
    seconds: float = Field(description="The time to wait for an answer.")
    size: int = 0


class ProbeStep(RequestBody):
    """A host's part in the packet that has the random `token`. It sends it, or watches its last port."""

    action: Literal["watch", "send", "collect"]
    plan: ProbePlan
    token: int


class Sighting(View):
    """A frame that concerns a probe. A `question` is ARP or neighbour discovery for `destination`."""

    kind: Literal["probe", "syn-ack", "refusal", "echo-reply", "error", "reset", "question", "answer"]
    source_mac: str
    destination_mac: str
    source: str
    destination: str
    ports: tuple[int, int] | None = None
    error: str = Field("", description="The meaning of an ICMP error.")
    mtu: int = 0
    is_fragment: bool = False


class PortReport(View):
    """The frames that were seen at one port."""

    sightings: tuple[Sighting, ...] = Field((), max_length=MAX_SIGHTINGS, fail_fast=True)
    gap: str = Field("", description="The reason why frames may be missing, if any.")
    answer: Sighting | None = Field(None, description="The answer that has reached the probe's source.")
    round_trip_ms: float = 0.0

    def first(self, *kinds: str) -> Sighting | None:
        return next((sighting for sighting in self.sightings if sighting.kind in kinds), None)

    @property
    def resolved(self) -> set[str]:
        return {sighting.source for sighting in self.sightings if sighting.kind == "answer"}

    @property
    def open_questions(self) -> list[str]:
        """Return the addresses for which the endpoint has asked in vain."""
        asked = {sighting.destination for sighting in self.sightings if sighting.kind == "question"}
        return sorted(asked - self.resolved)
