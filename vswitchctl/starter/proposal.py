"""Compute the values for a topology template from the options of `init` and the host's configuration."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network, ip_network
from itertools import count
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.model.document.device_names import IFNAME_MAX, device_name
from vswitchctl.model.state.host_network import HostNetwork
from vswitchctl.starter.addresses import Outside, choose_outside, example_outside, inside_subnets
from vswitchctl.starter.encryption import EncryptionChoice, EncryptionSupport, choose_encryption
from vswitchctl.starter.hosts import SiteHosts, choose_hosts
from vswitchctl.starter.request import Request, Template
from vswitchctl.starter.uplinks import UplinkChoice, choose_uplink, obstacle

PLACEHOLDER_UPLINK: Final = UplinkChoice(
    "CHANGE-ME",
    check=(
        "Replace CHANGE-ME with the name of the NIC that is connected to the VLAN trunk. No NIC was "
        "chosen automatically, because the choice could have disconnected this host from the network."
    ),
)

VLANS_CHECK: Final = "The VLAN IDs are examples. Use the VLANs that your switch carries on the trunk."

RANGES_CHECK: Final = (
    "The subnets of the VMs are examples. No other machine in their VLANs may use the gateway's address or "
    "one in the range."
)

NO_DEFAULT_ROUTE: Final = (
    "This host has no IPv4 default route. The VMs will reach the outside as soon as it has one."
)

ADD_UPLINK: Final = (
    "To connect the VMs to the outside, run init again with --force, --interface DEVICE and "
    "--outside-address ADDRESS/PREFIX. DEVICE should be an unused NIC. ADDRESS must be an unused address "
    "in the LAN of that NIC. "
    "To use a host's own address instead, add 'through_host: HOST' to the router."
)


@dataclass(frozen=True, slots=True)
class Proposal:
    """The values that `init` writes into a new topology file.

    `uplink` (a NIC) and `outside` (the router's external addresses) are both None if the topology has no
    uplink, and otherwise both are set. Without them, the router may reach the outside `through_host`.
    """

    request: Request
    subnets: tuple[IPv4Network, ...]
    uplink: UplinkChoice | None
    outside: Outside | None
    hosts: SiteHosts
    bridge: str
    host_device: str
    no_uplink_check: str = ""
    through_host: bool = False
    encryption: EncryptionChoice = field(default_factory=EncryptionChoice)
    has_ipv6: bool = False
    """Whether the VMs get IPv6 too. Only a router behind the host can use unique local addresses outside."""

    @property
    def checks(self) -> list[str]:
        """Return the notes that ask the user to review the values that `init` guessed."""
        checks = [self.hosts.check, self.encryption.check, self.no_uplink_check]
        if self.uplink is not None and self.outside is not None:
            outside = self.outside
            checks += [self.uplink.check, outside.subnet_check, outside.next_hop_check]
        if self.request.template is Template.TRUNK:
            checks += [VLANS_CHECK, RANGES_CHECK]
        return list(filter(None, checks))


@dataclass(frozen=True, slots=True)
class _WayOut:
    """How the VMs reach the outside. The fields have the same meaning as in `Proposal`."""

    uplink: UplinkChoice | None = None
    outside: Outside | None = None
    through_host: bool = False
    no_uplink_check: str = ""


def _choose_way_out(request: Request, host: HostNetwork) -> _WayOut:
    """Choose between the host's own address, an uplink and no connection to the outside."""
    wants_uplink = bool(request.interface or request.outside_address or request.next_hop)
    if request.template is Template.NAT and not wants_uplink:
        return _WayOut(through_host=True, no_uplink_check="" if host.default_routes else NO_DEFAULT_ROUTE)
    uplink = choose_uplink(request, host)
    if uplink is None and request.template is Template.TRUNK:
        uplink = PLACEHOLDER_UPLINK
    outside = None if uplink is None else _propose_outside(request, host)
    if outside is not None:
        return _WayOut(uplink=uplink, outside=outside)
    reason = _why_no_uplink(request, host, uplink)
    if wants_uplink:
        option = "--interface DEVICE" if uplink is None else "--outside-address ADDRESS/PREFIX"
        raise UserError(f"cannot connect the VMs to the outside, because {reason}", f"add {option}")
    check = f"The VMs cannot reach the outside network, because {reason}. {ADD_UPLINK}"
    return _WayOut(no_uplink_check=check)


def propose(
    request: Request,
    host: HostNetwork,
    own_name: str,
    cluster: Mapping[str, str],
    support: EncryptionSupport | None = None,
) -> Proposal:
    """Propose a value for every option that the user omitted. Raise UserError if an option is unusable."""
    way_out = _choose_way_out(request, host)
    uplink = way_out.uplink
    outside = way_out.outside
    taken = [] if outside is None else [outside.address.network]
    hosts = SiteHosts({})
    if request.template is not Template.NAT:
        hosts = choose_hosts(request, host, own_name, cluster, taken)
        underlays = (ip_network(address, strict=False) for address in hosts.addresses.values() if address)
        taken += [subnet for subnet in underlays if isinstance(subnet, IPv4Network)]
        if uplink is not None and uplink is not PLACEHOLDER_UPLINK and request.interface is None:
            check = f"{uplink.check} Check that the device is named {uplink.device} on every host."
            uplink = replace(uplink, check=check.strip())
    host_device = _device_name("host", request.name, host)
    # If the topology is already applied, its own host port must not move the VMs to another subnet.
    rest_of_host = replace(
        host,
        interfaces=tuple(interface for interface in host.interfaces if interface.name != host_device),
        routes=tuple(route for route in host.routes if route.device != host_device),
    )
    network_count = 1 if request.template is Template.NAT else 2
    subnets = [request.subnet] if request.subnet else inside_subnets(network_count, rest_of_host, taken)
    encryption = EncryptionChoice()
    if request.template is Template.OVERLAY:
        encryption = choose_encryption(request, hosts.addresses, support or EncryptionSupport())
    return Proposal(
        request=request,
        subnets=tuple(subnets),
        uplink=uplink,
        outside=outside,
        hosts=hosts,
        bridge=_device_name("br", request.name, host),
        host_device=host_device,
        no_uplink_check=way_out.no_uplink_check,
        through_host=way_out.through_host,
        encryption=encryption,
        has_ipv6=way_out.through_host and host.has_ipv6_default_route,
    )


def _propose_outside(request: Request, host: HostNetwork) -> Outside | None:
    """Take the outside addresses from the options, or else from an example if the file is a draft anyway."""
    is_draft = request.template is not Template.NAT
    if is_draft and request.outside_address is None and request.next_hop is None:
        return example_outside(host)
    return choose_outside(request, host)


def _why_no_uplink(request: Request, host: HostNetwork, uplink: UplinkChoice | None) -> str:
    if uplink is not None:
        return f"only you know which address is free for the router in the LAN of device {uplink.device}"
    reason = "this host has no free NIC with a carrier"
    if request.template is Template.OVERLAY:
        return reason
    if host.default_routes:
        route = host.default_routes[0]
        interface = host.interface(route.device)
        if interface is not None:
            return f"{reason}, and {obstacle(interface, host)}"
    return "this host has no IPv4 default route, and no free NIC has a carrier"


def _device_name(prefix: str, topology: str, host: HostNetwork) -> str:
    """Return a device name that fits Linux's length limit and does not clash with a NIC or Linux bridge."""
    # Do not count our own devices and Open vSwitch bridges, because they may belong to this topology.
    foreign = (interface for interface in host.interfaces if not interface.owned)
    used = {interface.name for interface in foreign if interface.kind not in ("openvswitch", "tun")}
    name = f"{prefix}-{topology}"
    is_reserved = prefix == "host" and name.endswith("-host")  # Such names belong to shared NICs.
    if len(name) <= IFNAME_MAX and name not in used and not is_reserved:
        return name
    names = (device_name(topology, name, str(number)) for number in count())
    return next(name for name in names if name not in used)
