"""Record the packets of a conversation between two ends, and what becomes of each."""

from collections.abc import Generator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final, NamedTuple, Protocol

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.connection_state import GivenConnection
from vswitchctl.diagnostics.tracing.decision import Decision, Destination
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.walk import Command, Walk
from vswitchctl.model.views.trace import Verdict
from vswitchctl.topology.queries.number_holders import networks_by_tag

ARRIVED: Final = ("delivered", "answered")


class Sending(NamedTuple):
    """A packet, the port at which it enters, and where it must arrive. Sentences call that place `to`.

    - `answers` is the request to which the packet replies.
    - `title` describes a packet that the connection needs beside the request and its reply, such as ARP.
    - `given` is the connection that the user has described.
    - `endpoint` is the receiver that the user has named, and `refusal` keeps the packet from entering.
    - `stays_on_host` ends a flood at the tunnels and uplinks of the first host.
    """

    sender: Sender
    packet: Packet
    to: str
    goal: Destination
    answers: Leg | None = None
    title: str = ""
    given: GivenConnection | None = None
    endpoint: Sender | None = None
    refusal: Objection | None = None
    stays_on_host: bool = False


class Objection(NamedTuple):
    """The reason why something other than a flow stops a packet, or leaves its fate unknown."""

    verdict: Verdict
    sentence: str


@dataclass(frozen=True, eq=False)
class Leg:
    """One packet of a conversation, on the path that tells most about it.

    `switching` is what the flows and the faults do with it, and `objection` is what its receiver or a host
    does. `paths` has all equal paths if there are several, and `conditions` what the outcome assumes.
    """

    sent: Sending
    switching: Decision
    walk: Walk = field(default_factory=Walk)
    objection: Objection | None = None
    paths: tuple[Leg, ...] = ()
    conditions: tuple[str, ...] = ()
    named_sender: Sender | None = None
    """The interface that was named as the sender, if a route has chosen another one."""
    if_admitted: Walk | None = None
    """The path on which the flows would deliver a packet that its host does not let in."""

    @property
    def verdict(self) -> Verdict:
        return (self.objection or self.switching).verdict

    @property
    def arrives(self) -> bool:
        return self.verdict in ARRIVED

    @property
    def source(self) -> Sender:
        """Return the interface that has the packet's source address, and so must get the reply."""
        return self.named_sender or self.sent.sender

    @cached_property
    def end(self) -> str:
        """Return the receiver, or ''. For a flood, prefer an exit, behind which an unknown MAC can be."""
        interface = self.sent.sender.topology.interface
        return min(self.switching.receivers, key=lambda end: (bool(interface(end)), end), default="")

    @property
    def last_network(self) -> str:
        """Return the network in which the packet leaves the switches, or else the sender's network."""
        sender = self.sent.sender
        tag = self.walk.exits[self.end][0].tag if self.end in self.walk.exits else 0
        return networks_by_tag(sender.stored).get(tag, sender.network)

    @property
    def frame(self) -> Packet:
        """Return the packet as its receiver gets it."""
        return Packet(self.walk.arrived.get(self.end, self.sent.packet.fields))

    def leave_open(self, reason: str) -> Objection:
        ends = f"from {self.sent.sender.end} to {self.sent.to}"
        return Objection("unknown", f"the fate of the packet {ends} is undecided: {reason}")


class Carrier(Protocol):
    """The switches that carry a conversation, as `trace` or `verify` asks them."""

    @property
    def names(self) -> HostNames: ...

    def locate(self, near: Sender, end: str) -> Sender:
        """Return the port of an endpoint or a node in the topology of `near`. Raises UserError."""

    def follow(self, sent: Sending) -> Generator[Command, str, Leg]: ...


@dataclass(frozen=True)
class Transcript:
    """A whole conversation, from which the verdict follows.

    A host that passes a packet from one router to another splits the request and the reply into two legs.

    - `no_reply` is the reason why no reply was followed, and `handover` the condition on which one comes.
    - `receiver` is the endpoint that gets the request, if any.
    - `conditions` and `doubts` leave the result open, whereas `lead`, `remarks` and `hints` only explain it.
    - `advice` says how to send a packet that an app has yet to see.
    """

    source: Sender
    to: str
    legs: tuple[Leg, ...]
    no_reply: str = ""
    handover: str = ""
    receiver: Sender | None = None
    conditions: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()
    lead: tuple[str, ...] = ()
    remarks: tuple[str, ...] = ()
    hints: tuple[str, ...] = ()
    advice: str = ""

    def __post_init__(self) -> None:
        if self.loss is None and not self.replies and not self.no_reply:
            raise ValueError("a successful conversation needs a reply, or a reason for lacking one")

    @property
    def requests(self) -> list[Leg]:
        return [leg for leg in self.legs if not leg.sent.title and leg.sent.answers is None]

    @property
    def replies(self) -> list[Leg]:
        return [leg for leg in self.legs if not leg.sent.title and leg.sent.answers is not None]

    @cached_property
    def sent(self) -> list[Leg]:
        """Return the packets up to the first that does not arrive, because the later ones are never sent.

        Managed bridges mostly lose ARP for the same reason as the packet itself, whose drop then says more.
        """
        is_exchange_lost = not all(leg.arrives for leg in (*self.requests, *self.replies))
        legs = []
        for leg in self.legs:
            if is_exchange_lost and leg.sent.title and not leg.walk.controlled:
                continue
            legs.append(leg)
            if not leg.arrives:
                break
        return legs

    @property
    def may_arrive(self) -> bool:
        """Check whether no packet is certainly lost, and the request is not of unknown fate."""
        loss = self.loss
        is_delivered = bool(self.requests) and self.requests[-1].arrives
        return loss is None or (is_delivered and loss.verdict == "unknown")

    @property
    def loss(self) -> Leg | None:
        """Return the packet that decides against the connection, or None if all arrive."""
        return None if self.sent[-1].arrives else self.sent[-1]
