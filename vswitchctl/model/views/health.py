"""API views of the health of network components, such as uplinks and tunnels.

The sync status says whether a host's configuration matches the topology. The health says whether a component
works. docs/design/health.md explains how the two are related.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.views.common import OR_LATER_VALUE, OnHost, View


class Health(StrEnum):
    """The health of a network component, such as an uplink. Values are listed from worst to best.

    `down` means that the component does not work. `degraded` means that it carries traffic with less
    redundancy or capacity. `unknown` means that the daemon tried to read its state and failed.

    The other values are not faults. `unchecked` means that the daemon has no way to check the component. `ok`
    means that the component works. `inactive` means that it is not in use, like the interface of a VM that is
    shut off.
    """

    DOWN = "down"
    DEGRADED = "degraded"
    UNKNOWN = "unknown"
    UNCHECKED = "unchecked"
    OK = "ok"
    INACTIVE = "inactive"


FAULTS: Final = frozenset({Health.DOWN, Health.DEGRADED, Health.UNKNOWN})

FIREWALL = "firewall:"
"""The start of the root cause IDs that mean "the host's firewall drops these packets"."""

MISSING_BRIDGE = "missing-bridge:"
"""The start of the root cause IDs that mean "this external Linux bridge does not exist"."""

MISSING_NAMESPACE = "missing-namespace:"
"""The start of the root cause IDs that mean "this external namespace is missing or has no process"."""

FOREIGN_FLOWS = "foreign-flows:"
"""The start of the root cause IDs that mean "another program has added flows to this bridge"."""

LINK = "link:"
"""The start of the root cause IDs that mean "this link between two bridges has failed or is held down"."""

LOST_NAT = "lost-nat:"
"""The start of the root cause IDs that mean "libvirt no longer translates for this adopted network"."""

DROPS_INBOUND = "drops-inbound"
"""The condition of an exit whose host's firewall has recently dropped a new connection to the router."""


class Blockage(View):
    """A filter that describes which packets are lost because of a fault.

    A packet is lost if it matches all non-empty fields of the filter.
    """

    bridge: str = Field("", description="The bridge that contains the faulty port.")
    port: str = Field("", description="Frames that enter or leave the bridge through this port are lost.")
    network: str = Field(
        "", description="The network whose frames are lost. Other networks are not affected by the fault."
    )
    peer: str = Field(
        "", description="The name of a remote host. The fault affects only frames to and from that host."
    )
    ip_version: int = Field(
        0,
        description="The IP version of the lost packets. The other IP version is not affected by the fault.",
    )
    spares_dhcp: bool = Field(
        False,
        description="True if a VM only lacks its address, so that it can still request a lease by DHCP.",
    )
    larger_than: int = Field(
        0,
        description=(
            "A packet size in bytes. The fault affects only IP packets that are larger than this size."
        ),
    )
    next_hop: str = Field(
        "",
        description="The IP address of a next hop. Packets that a router forwards to this next hop are lost.",
    )
    nat_router: str = Field(
        "",
        description=(
            "The name of a router. New connections fail if they use the source NAT of this router. If "
            "`forward` or `next_hop` is set, the fault affects that port forward or the routes to that next "
            "hop instead of source NAT."
        ),
    )
    forward: int = Field(0, description="The position of a port forward in the router, starting at 1.")
    target: str = Field(
        "",
        description="The IP address of the failed target, with ':PORT' if the port is translated.",
    )


class HealthView(OnHost):
    """The health of a network component, such as an uplink, as seen from one host."""

    owner = "{entity}"

    topology: str = Field(
        "",
        description=(
            "The topology that the monitored component belongs to. Empty if the component belongs to "
            "the host and not to a topology."
        ),
    )
    entity: str = Field(
        "", description="The topology object that the monitored component belongs to, such as 'nodes/rack'."
    )
    kind: Annotated[PartKind, OR_LATER_VALUE] = Field(
        description="The kind of the part. A later release may add kinds."
    )
    name: str = Field(
        description=(
            "The name of the monitored component, such as a device name or an IP address. The name is "
            "empty for a group of components. The name is empty for a bridge if the reported status is "
            "the status of Open vSwitch as a whole."
        )
    )
    health: Health
    reason: str = Field(
        "",
        description=(
            "The reason for the health status, as observed by the daemon. The reason is always given "
            "if the status is not 'ok'."
        ),
    )
    remedy: str = Field("", description="The action that fixes the fault.")
    source: str | None = Field(
        None, description="The 'file:line' that declares the topology object, if known."
    )
    ports: tuple[str, ...] = Field(
        (), description="The names of the switch ports that belong to the monitored component."
    )
    networks: tuple[str, ...] = Field((), description="The networks that an uplink, bond or VLAN carries.")
    cause: str = Field(
        "",
        description=(
            "An identifier of the fault's cause. Faults with the same cause count as one problem, even if "
            "the faults are on different hosts."
        ),
    )
    explained_by: tuple[str, ...] = Field(
        (),
        description=(
            "The possible causes of this fault, as a list of fault identifiers. While one of the "
            "causes is present, the resulting fault does not count as a separate problem."
        ),
    )
    blocks: tuple[Blockage, ...] = Field((), description="The packets that are lost because of the fault.")
    condition: str = Field("", description="A code for the reason, such as 'just-started', if it has one.")

    @property
    def is_fault(self) -> bool:
        return self.health in FAULTS

    @property
    def is_about_open_vswitch(self) -> bool:
        """Distinguish Open vSwitch from a single bridge, whose faults have the kind 'switch' too."""
        other_causes = FIREWALL, MISSING_BRIDGE, MISSING_NAMESPACE, FOREIGN_FLOWS
        return self.kind == "switch" and not self.cause.startswith(other_causes)


ReadHealth = Callable[[Collection[PartKind]], Sequence[HealthView]]
"""The type of a function that reports the health of this host's network components.

The argument lists the component types to report, such as 'uplink'. If it is empty, all are reported.
"""


def worst_health(views: Iterable[HealthView]) -> HealthView | None:
    """Return the health report with the worst status, or None if there are no reports.

    In a tie, the first report wins.
    """
    order = list(Health)
    return min(views, key=lambda view: order.index(view.health), default=None)


def is_switch_stopped(views: Iterable[HealthView]) -> bool:
    """Check whether the health reports show that ovs-vswitchd is stopped or unresponsive.

    The caller can then skip requests to ovs-vswitchd, which would only time out.
    """
    return any(view.is_about_open_vswitch and view.health in (Health.DOWN, Health.UNKNOWN) for view in views)


def host_cause(host: str) -> str:
    """Return the ID of the root cause "this host is unreachable"."""
    return f"host:{host}"


def processes_cause(host: str) -> str:
    """Return the ID of the root cause "a process or a background task of this host keeps failing"."""
    return f"processes:{host}"


def switch_cause(host: str) -> str:
    """Return the ID of the root cause "Open vSwitch is down on this host"."""
    return f"switch:{host}"


def libvirt_cause(host: str) -> str:
    """Return the ID of the root cause "libvirt is down on this host"."""
    return f"libvirt:{host}"


def uplink_cause(host: str, topology: str, entity: str) -> str:
    """Return the ID of the root cause "this uplink or bond has failed"."""
    return f"uplink:{host}:{topology}/{entity}"


def vlan_cause(topology: str, network: str) -> str:
    """Return the ID of the root cause "the physical LAN does not carry this network's VLAN"."""
    return f"vlan:{topology}/{network}"
