"""Results of `verify`: the reachability matrix of the intent, its proof, and differences. No I/O."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from vswitchctl.model.query import MOST_QUESTIONS
from vswitchctl.model.trace import FaultView, Hop
from vswitchctl.model.views import OnHost, OutsideView, View


class TrafficView(View):
    """Packets that all rules of the topology treat alike, and the one that is traced for them."""

    name: str = Field(description="'tcp 80', 'tcp other', 'icmp', 'frame'")
    version: int = Field(description="of IP; 0: frames of an unknown EtherType")
    protocol: int
    port: int = Field(description="the destination port that stands for them")


class EndpointsView(View):
    """Endpoints of equal policy: the same network, ACLs, routes and groups."""

    members: tuple[str, ...]
    tenant: str
    network: str
    acls: tuple[str, ...]


class CellView(View):
    """From the endpoints of a group to those of a group, each to each."""

    source: int = Field(description="a group, from 0")
    to: int
    pairs: int
    reaches: tuple[bool, ...] = Field(description="by kind of traffic, in their order")
    why: tuple[str, ...] = Field(
        description="likewise, in a word: 'rule', 'no-rule', 'route', 'address', ..."
    )
    reasons: tuple[str, ...] = Field(description="likewise, of the first pair")
    sources: tuple[str | None, ...] = Field(description="likewise: 'file:line' of what decides")


class DifferenceView(View):
    """A packet with another result than the intent implies."""

    source: str
    to: str
    traffic: str
    expected: bool = Field(description="whether it should reach, and its answer come back")
    reason: str = Field(description="why the intent says so")
    line: str | None = Field(None, description="'file:line' of what says so")
    shown_by: Literal["trace", "packets", "expect"]
    found: str = Field(description="what becomes of it")
    decided: Hop | None = Field(None, description="the flow that decides, of a trace")


class BlockedView(View):
    """A fault, and the pairs of endpoints that should be able to communicate but cannot because of it."""

    fault: FaultView
    pairs: tuple[tuple[str, str], ...] = Field(
        description="The source and the destination of each pair. 'outside' stands for an outer network."
    )


class CounterexampleView(View):
    """A packet that crosses to another tenant: as it enters, its hops, and where it arrives."""

    source: str
    reached: str
    packet: str
    sentence: str
    hops: tuple[Hop, ...]


class IsolationView(View):
    """No packet of `tenant` reaches `other`: it holds, it is declared otherwise, or it is false."""

    tenant: str
    other: str
    status: Literal["holds", "declared", "false", "unproven"]
    routers: tuple[str, ...] = Field((), description="those that connect the two, as declared")
    line: str | None = Field(None, description="'file:line' of the first of them")
    traces: int = Field(0, description="packets of the tenant that were followed, floods included")
    pairs: int = Field(0, description="of them, pairs of endpoints of the two that were tried")
    lost: int = Field(0, description="packets of the tenant that go to machines which cannot be asked")
    counterexample: CounterexampleView | None = None
    exposed: int = Field(
        0, description="The number of missing protections. Each one leaves isolation unproven."
    )


class ProtectionView(OnHost):
    """A protection that works outside the OpenFlow tables, or a place that has no such protection."""

    topology: str
    entity: str
    name: str = Field(description="The device, namespace or NIC that was checked.")
    kind: Literal["filter", "service", "uplink", "nic"] = Field(
        description="A `filter` keeps a device's frames away from the host's IP stack. A DHCP and DNS "
        "`service` must forward no packets. An `uplink` or a `nic` leads to the host."
    )
    status: Literal["protected", "open", "blocked", "assumed"] = Field(
        description="`open` means that the protection is missing. `blocked` means that a filter drops "
        "traffic that should pass. `assumed` means that the configuration allows no protection here."
    )
    reason: str = Field("", description="What is wrong or assumed. It is empty if the status is `protected`.")
    remedy: str = ""


class ProtectionsView(View):
    """The result of checking the protections of a topology on all of its hosts."""

    checked: int = Field(0, description="The number of devices and services that were checked.")
    failed: tuple[ProtectionView, ...] = Field((), description="The protections that are not in order.")


class AssumptionView(View):
    """A condition that the verification relies on, and cannot prove."""

    kind: str = Field(description="A stable name for this kind of assumption, such as `external-bridge`.")
    entities: tuple[str, ...] = ()
    text: str


class ProofView(View):
    """asked: pairs with a kind of traffic that were traced, of `of` that the matrix has."""

    asked: int
    of: int
    traces: int = Field(description="commands to ovs-vswitchd")
    sample: str = Field("", description="where not all were asked: how they were chosen")
    unproven: tuple[str, ...] = Field((), description="what could not be asked, and why")
    beyond: int = Field(0, description="of `of`, packets that go to machines which cannot be asked")


class ProbeView(View):
    """Real packets, sent from inside the namespaces. answered: those that got an answer."""

    asked: int
    answered: int
    sample: str = ""
    unasked: tuple[str, ...] = ()


class VerifyView(View):
    """What the intent implies, and whether the installed flows do it."""

    topology: str
    generation: int
    status: str = Field(description="of the topology: while it is not in-sync, differences may be under way")
    traffic: tuple[TrafficView, ...]
    groups: tuple[EndpointsView, ...]
    cells: tuple[CellView, ...]
    differences: tuple[DifferenceView, ...]
    isolation: tuple[IsolationView, ...]
    proof: ProofView
    outside: tuple[OutsideView, ...] = Field(
        (), description="endpoints that reach an outer network, or are reached from it (NAT)"
    )
    probe: ProbeView | None = Field(
        None, description="of `vswitchctl verify --probe`, which sends them itself"
    )
    protections: ProtectionsView = ProtectionsView()
    assumptions: tuple[AssumptionView, ...] = ()
    blocked: tuple[BlockedView, ...] = Field((), description="The faults that block intended traffic.")
    other_faults: tuple[FaultView, ...] = Field(
        (), description="The faults that lose packets of the topology, but block none of the verified pairs."
    )
    mirror_ports: tuple[str, ...] = Field(
        (),
        description="Ports of the topology that are the output of a foreign mirror.",
    )
    unresolved: tuple[str, ...] = Field(
        (), description="Addresses whose MAC address the switch has not learned yet. They are not failures."
    )

    @property
    def holds(self) -> bool:
        """Whether the network does what the intent implies. False, too, where a machine cannot be asked."""
        leaks = any(one.status == "false" for one in self.isolation)
        unproven = self.proof.beyond or self.isolation_lost or self.protections.failed
        return not (self.differences or self.blocked or self.mirror_ports or leaks or unproven)

    @property
    def isolation_lost(self) -> bool:
        """Whether some tenant's packets may reach another on a machine that could not be asked."""
        return any(one.status == "unproven" and one.lost for one in self.isolation)


class VerifyProgress(View):
    """done, total: packets. The last one has the result."""

    done: int
    total: int
    result: VerifyView | None = None


class VerifyRequest(View):
    """source, to: an endpoint, a node, a network or a tenant; all of them where absent."""

    topology: str
    source: str | None = None
    to: str | None = None
    limit: int = Field(MOST_QUESTIONS, ge=1)
