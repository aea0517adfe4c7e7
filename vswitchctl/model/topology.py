"""The topology document: what a person declares. Frozen pydantic models, no I/O.

Shape only: types, units, unknown keys. What needs the whole document (duplicate addresses, links to
unknown ends, ...) is checked in `topology/validate.py`, which reports every finding with its place.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Literal, Self, TypeGuard

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Discriminator,
    Field,
    StrictBool,
    StringConstraints,
    Tag,
    ValidationInfo,
    WithJsonSchema,
    field_validator,
    model_validator,
)

from vswitchctl.model.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
from vswitchctl.model.document import derived_macs
from vswitchctl.model.document.acl import Cidr, Rule
from vswitchctl.model.document.address_ranges import address_range, one_range
from vswitchctl.model.document.derived_macs import derived_mac
from vswitchctl.model.document.dhcp import ClientDhcp, DhcpSwitch, is_absent
from vswitchctl.model.document.nat import Forward, OuterAddress, Pool
from vswitchctl.model.document.ovsdb_addresses import parse_server_address
from vswitchctl.model.document.qos import Bursts, Dscp, PacketRates, Rate, Rates, Storm
from vswitchctl.model.document.spellings import (
    ONE_OR_MANY,
    STORED,
    address,
    allowed_addresses,
    interface_address,
    is_auto,
    mac,
    route_target,
    subnet,
    tunnel_address,
)
from vswitchctl.model.document.vlan_interfaces import base_of, nic_of, tag_of, unlinked
from vswitchctl.model.kernel_limits import IFNAME_MAX

VLAN_MIN, VLAN_MAX = 1, 4094
"""IEEE 802.1Q 9.6: VID 0 is priority-tagged, 4095 reserved."""

VNI_MIN, VNI_MAX = 1, 2**24 - 1
"""RFC 7348 section 5, RFC 8926 section 3.4: 24 bits; 0 is what a tunnel without a network has."""

LEARN_LIMIT = 1024
"""Default maximum of MACs that are learned behind a port of a network."""

MAC_AGEING = 300
"""Seconds: IEEE 802.1Q 8.8.3, the recommended default."""

MTU_MIN, MTU_MAX = 68, 65535
"""RFC 791: every IPv4 link carries 68 octets; a veth takes at most 65535."""

UID_MAX = 2**32 - 2
"""The highest user id: -1 stands for none, credentials(7)."""

MAX_TRUNK_INTERFACES = 20_000
"""Maximum number of VLAN interfaces that all `trunk: all` keys of a document may stand for."""

NAME = r"^[A-Za-z0-9][A-Za-z0-9_.-]*$"

Name = Annotated[
    str,
    StringConstraints(pattern=NAME, max_length=63),
    Field(
        description=(
            "A name of at most 63 characters. The name may contain letters, digits, '_', '.' and '-', and "
            "must begin with a letter or a digit."
        )
    ),
]


def _nic_mac(value: str) -> str:
    nic, dot, tag = value.partition(".")
    if tag_of(value):
        return _nic_mac(nic) + dot + tag
    address = mac(value)
    if address != value:
        raise ValueError(
            f'the name of a NIC must be its MAC address in lower case with colons; write "{address}"'
        )
    return address


def _domain_name(value: str) -> str:
    if not value.isprintable() or "/" in value or value != value.strip():
        raise ValueError(
            "not a valid name for a libvirt domain; write the name as shown by 'virsh list --all'"
        )
    return value


def _endpoint(value: str) -> str:
    return str(parse_server_address(value))


def _one_group(value: Any) -> Any:
    """A list of endpoints where a list of groups is meant is one group."""
    texts = isinstance(value, list | tuple) and value and all(isinstance(item, str) for item in value)
    return (value,) if texts else value


Mac = Annotated[str, AfterValidator(mac)]
NicMac = Annotated[str, AfterValidator(_nic_mac)]
DomainName = Annotated[str, StringConstraints(min_length=1, max_length=255), AfterValidator(_domain_name)]
Subnet = Annotated[str, AfterValidator(subnet)]
InterfaceAddress = Annotated[str, AfterValidator(interface_address)]
Address = Annotated[str, AfterValidator(address)]
TunnelAddress = Annotated[str, AfterValidator(tunnel_address)]
EndpointText = Annotated[str, AfterValidator(_endpoint)]
AllowedAddresses = Annotated[str, AfterValidator(allowed_addresses)]
AddressRange = Annotated[str, BeforeValidator(address_range)]
RouteTarget = Annotated[str, AfterValidator(route_target)]
Vlan = Annotated[int, Field(ge=VLAN_MIN, le=VLAN_MAX)]
Vni = Annotated[int, Field(ge=VNI_MIN, le=VNI_MAX)]
UdpPort = Annotated[int, Field(ge=1, le=65535)]
Mtu = Annotated[int, Field(ge=MTU_MIN, le=MTU_MAX)]
LearnLimit = Annotated[
    int,
    Field(
        ge=0,
        le=65535,
        description=(
            "The maximum number of MAC addresses that a bridge learns on this port for each network. The "
            "value 0 disables MAC learning on the port. Default: 1024."
        ),
    ),
]
EndText = Annotated[
    str, Field(description="A node or an interface, written as 'node' or 'node:interface'.", min_length=1)
]


def _own_name(value: object) -> object:
    """'true' stands for the network's own name, and 'false' for none."""
    return (OWN_NAME if value else None) if isinstance(value, bool) else value


OWN_NAME = "true"
"""`libvirt` of a network that has its own name there."""

LibvirtName = Annotated[
    Name | None,
    BeforeValidator(_own_name),
    WithJsonSchema({"anyOf": [{"type": "boolean"}, {"type": "string", "pattern": NAME}, {"type": "null"}]}),
]


class Entity(BaseModel):
    """What every part of a document shares: strict keys, frozen, an optional description."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=False)

    description: str = Field("", description="A free-text comment, which does not affect the network.")


class Route(Entity):
    """A static route. You can add static routes to a namespace or to a host.

    A host uses its routes to reach the other hosts.
    """

    to: RouteTarget = Field(
        description=(
            "The destination subnet of the route, such as 10.2.0.0/24. The value 'default' stands for "
            "0.0.0.0/0."
        )
    )
    via: Address = Field(description="The IP address of the next hop.")


class Host(Entity):
    """A host that runs the vswitchctl daemon.

    If a topology file has no `hosts` key, the topology runs on the host where you first applied the file.
    """

    address: TunnelAddress | None = Field(
        None,
        description=(
            "The IPv4 or IPv6 address of this host's tunnel endpoint (VTEP). Include the prefix length if "
            "you set 'underlay'. Default: the host has no tunnels."
        ),
    )
    underlay: str | None = Field(
        None,
        min_length=1,
        max_length=IFNAME_MAX,
        description=(
            "The network device that carries the tunnels to other hosts. vswitchctl assigns the host's "
            "'address' to this device. Default: vswitchctl uses the existing addresses and routes of the "
            "host."
        ),
    )
    routes: Annotated[tuple[Route, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "The static routes that this host uses to reach other hosts. You need a route if another "
            "host is outside the subnet of this host's 'address'. Default: none."
        ),
    )
    mtu: Mtu = Field(1500, description="The MTU of the path to the other hosts, in bytes. Default: 1500.")
    labels: dict[Name, str] = Field(
        default_factory=dict,
        description=(
            "Labels that describe the host, such as {rack: a}. Labels do not affect the network. Default: "
            "none."
        ),
    )


class Tenant(Entity):
    """A tenant owns networks, VMs and namespaces.

    Two tenants cannot exchange packets unless a router connects them.
    """


class AllowedPair(Entity):
    """Each `allowed` entry lets an interface send from an additional MAC address or IP address."""

    mac: Mac | None = Field(
        None,
        description=(
            "The additional source MAC address that the interface may use. Default: the interface's own "
            "MAC address."
        ),
    )
    ip: AllowedAddresses | None = Field(
        None,
        description=(
            "The additional source IP address or subnet that the interface may use. Default: the "
            "interface's own addresses."
        ),
    )


class PortGroup(Entity):
    """A port group holds the settings for VM NICs that join a network through libvirt.

    To connect a VM's NIC to a network, write the network's name in the VM's libvirt XML. Each key of a port
    group works like the interface key with the same name.
    """

    port_security: StrictBool = Field(
        True,
        description=(
            "If true, the bridge drops packets whose source MAC address or IP address does not belong to "
            "the NIC (anti-spoofing). Default: true."
        ),
    )
    dhcp_server: StrictBool = Field(
        False,
        description=(
            "If true, port security allows each NIC in the port group to act as a DHCP server or DHCP "
            "relay. Default: false."
        ),
    )
    router: StrictBool = Field(
        False,
        description=(
            "If true, port security allows each NIC in the port group to send router advertisements and "
            "redirects. Default: false."
        ),
    )
    acls: Annotated[tuple[Name, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "The names of the ACLs for each NIC in the port group, in the order in which the ACLs are "
            "checked. Default: all traffic is allowed."
        ),
    )
    learn_limit: LearnLimit = LEARN_LIMIT
    qos: Name | None = Field(
        None,
        description=(
            "The name of the QoS profile that sets the rate limits of each NIC in the port group. Default: "
            "no limit."
        ),
    )
    storm: Storm = Field(
        Storm(),
        description=(
            "Storm control limits for the frames that each NIC in the port group sends. Default: the "
            "limits of the network."
        ),
    )
    trunk: Literal["all"] | None = Field(
        None,
        description=(
            "Write 'all' to make each NIC of this port group a VLAN trunk. The trunk carries every "
            "network of the tenant. Each of these networks needs a 'vlan' key. Default: a NIC connects "
            "only to the network that defines the port group."
        ),
    )
    allowed: Annotated[tuple[AllowedPair, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "Additional source MAC addresses and IP addresses that each NIC in the port group may use. "
            "Default: none."
        ),
    )
    dhcp: ClientDhcp | None = Field(
        None,
        exclude_if=is_absent,
        description=(
            "Additional DHCP settings for each NIC in the port group, such as the lease time. Default: the "
            "DHCP settings of the network."
        ),
    )


class Network(Entity):
    """A layer 2 network that belongs to one tenant."""

    tenant: Name
    subnets: Annotated[tuple[Subnet, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "The IPv4 and IPv6 subnets of the network, such as 10.1.0.0/24. Default: the addresses of "
            "interfaces are not checked against a subnet."
        ),
    )
    gateway: Annotated[tuple[Address, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "The IP address of the router in each routed subnet, with at most one address per subnet. "
            "Default: the network is not routed."
        ),
    )
    range: Annotated[tuple[AddressRange, ...], ONE_OR_MANY, AfterValidator(one_range)] = Field(
        (),
        description=(
            "The address ranges from which 'ip: auto' assigns addresses, such as "
            "10.1.0.100-10.1.0.199. Default: all addresses in the network's subnets."
        ),
    )
    reserved: Annotated[tuple[AddressRange, ...], ONE_OR_MANY] = Field(
        (), description="The addresses, ranges and subnets that 'ip: auto' never assigns. Default: none."
    )
    vlan: Vlan | None = Field(
        None,
        description=(
            "The VLAN ID of the network on links between bridges. Default: vswitchctl assigns a free VLAN "
            "ID and keeps that ID."
        ),
    )
    vni: Vni | None = Field(
        None,
        description=(
            "The virtual network identifier (VNI) of the network in tunnels between hosts. Default: "
            "vswitchctl assigns a free VNI and keeps that VNI."
        ),
    )
    mtu: Mtu = Field(
        1500,
        description=(
            "The MTU of the network in bytes. IPv6 needs at least 1280. Tunnels between hosts can reduce "
            "the MTU. Default: 1500."
        ),
    )
    mac_ageing: int = Field(
        MAC_AGEING,
        ge=1,
        le=65535,
        description=(
            "The ageing time of learned MAC addresses, in seconds. An address expires after this many "
            "seconds without a frame from that address. Default: 300."
        ),
    )
    storm: Storm = Field(
        Storm(),
        description=(
            "Storm control limits for each interface and each untagged uplink in the network. Default: no "
            "limit."
        ),
    )
    dhcp: DhcpSwitch = Field(
        None,
        description=(
            "Enable the DHCP and DNS service, which gives endpoints their IP addresses and default router, "
            "and resolves their names. Write true, or a mapping of DHCP settings. Default: false."
        ),
    )
    libvirt: LibvirtName = Field(
        None,
        description=(
            "The name under which vswitchctl defines this network in libvirt. Write true to use the "
            "network's own name. A VM joins the network if a NIC in the VM's XML refers to this name. "
            "Default: the network is not defined in libvirt."
        ),
    )
    portgroups: dict[Name, PortGroup] = Field(
        default_factory=dict,
        description=(
            "The port groups, by name. A port group is a policy for NICs. A NIC selects its group in "
            "the libvirt XML, or otherwise gets the group 'default'. Default: no groups, so the NICs "
            "have no ACLs and no rate limits."
        ),
    )


class Interface(Entity):
    """A network interface of a VM or a namespace. The interface has one MAC address and is in one network."""

    network: Name = Field(description="The name of the network that the interface is in.")
    ip: Annotated[tuple[InterfaceAddress, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "The IP addresses of the interface, each with a prefix length, such as 10.1.0.11/24. Write "
            "'auto' to assign a free address from each subnet of the network. Default: no address."
        ),
    )
    chosen: tuple[InterfaceAddress, ...] | None = Field(
        None,
        description=(
            "A record of the IP addresses that vswitchctl assigned automatically ('ip: auto'). "
            "vswitchctl maintains this record, so you do not need to write it."
        ),
    )
    mac: Mac | None = Field(
        None,
        description=(
            "The MAC address of the interface, in quotes. Default: a stable address that is derived from "
            "the names of the topology, the node and the interface. A VM's interface has the MAC address "
            "of the NIC."
        ),
    )
    mtu: Mtu | None = Field(
        None,
        description=(
            "The MTU of the interface in bytes, which must not exceed the MTU of the network. Default: the "
            "MTU of the network."
        ),
    )
    port_security: StrictBool = Field(
        True,
        description=(
            "If true, the bridge drops packets whose source MAC address or IP address does not belong to "
            "this interface (anti-spoofing). Default: true."
        ),
    )
    allowed: Annotated[tuple[AllowedPair, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "Additional source MAC addresses and IP addresses that port security allows for this "
            "interface. Default: none."
        ),
    )
    dhcp_server: StrictBool = Field(
        False,
        description=(
            "If true, port security allows the interface to act as a DHCP server or DHCP relay. Default: "
            "false."
        ),
    )
    router: StrictBool = Field(
        False,
        description=(
            "If true, port security allows the interface to send router advertisements and redirects. "
            "Default: false."
        ),
    )
    acls: Annotated[tuple[Name, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "The names of the ACLs of the interface, in the order in which the ACLs are checked. Default: "
            "all traffic is allowed."
        ),
    )
    bypass: StrictBool = Field(
        False,
        description=(
            "If true, the VM's NIC may be of a type that bypasses the switch, such as PCI passthrough or "
            "macvtap. Port security, ACLs and rate limits are not enforced on such a NIC. Default: false."
        ),
    )
    learn_limit: LearnLimit = LEARN_LIMIT
    qos: Name | None = Field(
        None,
        description=(
            "The name of the QoS profile that sets the rate limits of the interface. Default: no limit."
        ),
    )
    storm: Storm = Field(
        Storm(),
        description=(
            "Storm control limits for the frames that the interface sends. Each limit overrides the same "
            "limit of the network. Default: the limits of the network."
        ),
    )
    trunk: Literal["all"] | None = Field(
        None,
        description=(
            "Write 'all' to make the interface a VLAN trunk for all networks of its tenant. Each "
            "network needs a 'vlan' key, which sets its VLAN tag. Port security and ACLs do not filter "
            "the traffic of these additional networks. Default: no trunk. Without a trunk, the "
            "interface carries only its own network and its declared VLAN interfaces."
        ),
    )
    dhcp: ClientDhcp | None = Field(
        None,
        description=(
            "Additional DHCP settings for this interface, such as a boot file. Default: the DHCP settings "
            "of the network."
        ),
    )

    @model_validator(mode="before")
    @classmethod
    def _with_auto(cls, data: Any) -> Any:
        """Read 'auto' among the addresses as `chosen`, which the addresses are added to once chosen."""
        if not isinstance(data, Mapping) or "ip" not in data:
            return data
        given = data["ip"] if isinstance(data["ip"], list | tuple) else (data["ip"],)
        addresses = [one for one in given if not is_auto(one)]
        if len(addresses) == len(given):
            return data
        return {**data, "ip": addresses, "chosen": data.get("chosen") or ()}

    @property
    def declared_ip(self) -> tuple[str, ...]:
        """Its addresses without those that were chosen."""
        chosen = set(self.chosen or ())
        return tuple(text for text in self.ip if text not in chosen)


class Placed(Entity):
    """A node that is on one host."""

    host: Name | None = Field(
        None,
        description=(
            "The host that the node is on. In a topology with several hosts, this key is required for "
            "bridge nodes. Other nodes can omit the key. Default: the host of the node's bridge."
        ),
    )


class Bridge(Placed):
    """An Open vSwitch bridge.

    A bridge with the key 'openflow' is on a remote switch that runs no vswitchctl daemon. The key
    'host' names the host whose daemon manages the remote switch.
    """

    kind: Literal["bridge"]
    datapath: Literal["auto", "system", "netdev"] = Field(
        "auto",
        description=(
            "The Open vSwitch datapath: 'system' is the kernel datapath, and 'netdev' is the userspace "
            "datapath. 'auto' selects the kernel datapath if the kernel module is available. Default: auto."
        ),
    )
    ovsdb: EndpointText | None = Field(
        None,
        description=(
            "The address of the remote switch's Open vSwitch database, as ssl:ADDRESS:PORT. Without "
            "this key, vswitchctl sets only flows and meters, so the bridge and its ports must already "
            "exist. Default: none."
        ),
    )
    openflow: EndpointText | None = Field(
        None,
        description=(
            "The OpenFlow address of the bridge, as ssl:ADDRESS:PORT. Set this key only for a bridge "
            "on a remote switch. Default: no address, which means that the bridge is local."
        ),
    )
    address: Address | None = Field(
        None,
        description=(
            "The IP address of the remote switch's tunnel endpoint (VTEP). Default: the remote switch has "
            "no tunnels."
        ),
    )
    unprotected: StrictBool = Field(
        False,
        description=(
            "If true, 'ovsdb' and 'openflow' may be unencrypted 'tcp:' addresses. An attacker on the "
            "network path can then control the remote switch. Default: false."
        ),
    )

    @property
    def switch(self) -> str | None:
        """The switch of another machine that it is a bridge of; None of a host's own."""
        return self.ovsdb or self.openflow


class LinuxBridge(Placed):
    """A Linux bridge carries the untagged frames of one network."""

    kind: Literal["linux-bridge"]
    network: Name = Field(description="The name of the network that the Linux bridge carries.")
    external: StrictBool = Field(
        False,
        description=(
            "If true, other software such as libvirt manages the Linux bridge. vswitchctl connects links "
            "to the bridge, but never creates or deletes the bridge. Default: false."
        ),
    )
    learn_limit: LearnLimit = LEARN_LIMIT


class Namespace(Placed):
    """A namespace node is a Linux network namespace that belongs to one tenant.

    Links connect the interfaces of the namespace to bridges.
    """

    kind: Literal["namespace"]
    tenant: Name
    interfaces: dict[Name, Interface] = Field(
        default_factory=dict, description="The interfaces of the namespace, by device name. Default: none."
    )
    routes: Annotated[tuple[Route, ...], ONE_OR_MANY] = Field(
        (), description="The static routes of the namespace. Default: none."
    )
    default_route: StrictBool = Field(
        True,
        description=(
            "If true, the namespace gets a default route through the gateway of its network, if the "
            "network has a gateway. Default: true."
        ),
    )
    movable: StrictBool = Field(
        False,
        description="If true, 'vswitchctl migrate' can move the namespace to another host. Default: false.",
    )
    standalone: StrictBool = Field(
        False,
        description=(
            "If true, vswitchctl keeps this node even when you apply a topology file that omits the "
            "node. The command 'vswitchctl node set' sets this key to true when it adds a node. "
            "Default: false."
        ),
    )


class Vm(Placed):
    """A libvirt VM.

    The VM is identified by the name or UUID of its domain, and each NIC is identified by its MAC address.
    """

    kind: Literal["vm"]
    tenant: Name
    domain: DomainName = Field(
        description=(
            "The name of the VM's libvirt domain, as shown by 'virsh list --all', or the UUID of the domain."
        )
    )
    interfaces: dict[NicMac, Interface] = Field(
        default_factory=dict,
        description=(
            "The interfaces of the VM. Each key is the MAC address of a NIC, in lower case and in quotes. "
            "Default: none."
        ),
    )
    standalone: StrictBool = Field(
        False,
        description=(
            "If true, vswitchctl keeps this node even when you apply a topology file that omits the "
            "node. The command 'vswitchctl node set' sets this key to true when it adds a node. "
            "Default: false."
        ),
    )

    @property
    def nics(self) -> tuple[str, ...]:
        """The MAC addresses that name its NICs, each once: one may have only VLAN interfaces."""
        return tuple(dict.fromkeys(map(nic_of, self.interfaces)))


def may_move(node: object) -> TypeGuard[Vm | Namespace]:
    """Whether a node may be on another host than the one of its file."""
    return isinstance(node, Vm) or (isinstance(node, Namespace) and node.movable)


class Tun(Namespace):
    """A `tun` node is a network namespace that contains a TUN device.

    A program, such as a VPN client, can read and write IP packets on the TUN device. The namespace forwards
    packets between the TUN device and the namespace's interfaces.
    """

    kind: Literal["tun"]  # type: ignore[assignment]  # the tag of Node
    device: str = Field(
        "tun0", min_length=1, max_length=IFNAME_MAX, description="The name of the TUN device. Default: tun0."
    )
    ip: Annotated[tuple[InterfaceAddress, ...], ONE_OR_MANY] = Field(
        (), description="The IP addresses of the TUN device, each with a prefix length. Default: none."
    )
    mtu: Mtu = Field(1500, description="The MTU of the TUN device in bytes. Default: 1500.")
    user: int | None = Field(
        None,
        ge=0,
        le=UID_MAX,
        description=(
            "The ID of the user that may open the TUN device. Default: only root may open the device."
        ),
    )


EndpointNode = Namespace | Vm
"""Nodes with interfaces that are endpoints."""


SEPARATE = "separate"
"""`lan` of an uplink to a physical LAN that no other uplink leads to."""


class Bond(BaseModel):
    """The settings of a bond, which combines several devices into one uplink.

    See "Bonding Configuration" in ovs-vswitchd.conf.db(5).
    """

    model_config = ConfigDict(extra="forbid", frozen=True)

    mode: Literal["active-backup", "balance-slb", "balance-tcp"] = Field(
        "active-backup",
        description=(
            "The bond mode. With active-backup, one device carries all traffic. balance-slb distributes "
            "traffic by MAC address and VLAN. balance-tcp distributes traffic by connection, and needs "
            "LACP. Default: active-backup."
        ),
    )
    lacp: Literal["active", "passive"] | None = Field(
        None,
        description=(
            "The LACP mode of the bond: 'active' or 'passive'. Default: 'active' if the bond mode is "
            "balance-tcp, and no LACP in the other bond modes."
        ),
    )

    @property
    def negotiates(self) -> str:
        """'active', 'passive' or 'off': the part that it takes in LACP."""
        return self.lacp or ("active" if self.mode == "balance-tcp" else "off")


def _device_or_bond(value: object) -> str:
    return "bond" if isinstance(value, list | tuple) else "device"


def _one_alone(value: str | tuple[str, ...]) -> str | tuple[str, ...]:
    """A list of one interface is that interface."""
    return value[0] if isinstance(value, tuple) and len(value) == 1 else value


_DeviceText = Annotated[str, Field(min_length=1, max_length=IFNAME_MAX)]
_Devices = Annotated[
    Annotated[_DeviceText, Tag("device")] | Annotated[tuple[_DeviceText, ...], Tag("bond")],
    Discriminator(_device_or_bond),
    AfterValidator(_one_alone),
]


class Uplink(Placed):
    """An uplink connects a bridge to a network outside the topology, through a network device of the host.

    An uplink carries one network untagged, or several networks with VLAN tags.
    """

    kind: Literal["uplink"]
    interface: _Devices = Field(
        description="The name of a network device of the host, or a list of devices that form a bond."
    )
    bond: Bond = Field(
        Bond(),
        description=(
            "The bond settings, which apply if 'interface' lists several devices. Default: active-backup "
            "without LACP."
        ),
    )
    network: Name | None = Field(
        None, description="The network that the uplink carries untagged. Set either 'network' or 'trunk'."
    )
    trunk: dict[Name, Vlan] = Field(
        default_factory=dict,
        description=(
            "The networks that use VLAN tags on the uplink. Map each network name to a VLAN ID. Set "
            "either 'network' or 'trunk'."
        ),
    )
    lan: Name | None = Field(
        None,
        description=(
            "The name of the physical LAN that the uplink is connected to. Write 'separate' if this is "
            "the only uplink on its LAN. Default: vswitchctl infers the LAN from VLAN IDs. Uplinks of "
            "different hosts are assumed to share a LAN if they use the same VLAN ID for a network."
        ),
    )
    learn_limit: LearnLimit = LEARN_LIMIT
    storm: Storm = Field(
        Storm(),
        description=(
            "Storm control limits for the frames that enter through the uplink. Default: the limits of the "
            "uplink's 'network', or no limit for a trunk."
        ),
    )
    rate: Rate | None = Field(
        None,
        description=(
            "The bandwidth of the physical connection that the uplink uses, such as 100mbit. A queue "
            "limits outgoing traffic to this rate. Default: the speed of the device."
        ),
    )
    shared_with_host: bool = Field(
        False,
        description=(
            "If true, the host shares the uplink's network device with the bridge, so the host's IP "
            "addresses and routes keep working. Default: false."
        ),
    )

    @property
    def interfaces(self) -> tuple[str, ...]:
        """Its devices: one, or the members of its bond."""
        return (self.interface,) if isinstance(self.interface, str) else self.interface

    @property
    def bonded(self) -> bool:
        return len(self.interfaces) > 1


class Overlay(Entity):
    """A full mesh of tunnels between the bridges that are linked to this node."""

    kind: Literal["overlay"]
    encapsulation: Literal["vxlan", "geneve"] = Field(
        "vxlan", description="The tunnel protocol: vxlan or geneve. Default: vxlan."
    )
    port: UdpPort | None = Field(
        None,
        description="The UDP port of the overlay's tunnels. Default: 4789 for VXLAN, and 6081 for Geneve.",
    )


class Lan(Entity):
    """A physical LAN that connects several hosts.

    Each bridge that is linked to this node gets an uplink to the LAN.
    """

    kind: Literal["lan"]
    interface: _Devices | None = Field(
        None,
        description=(
            "The name of the network device that connects each host to the LAN, or a list of devices that "
            "form a bond."
        ),
    )
    bond: Bond = Field(
        Bond(),
        description=(
            "The bond settings, which apply if 'interface' lists several devices. Default: active-backup "
            "without LACP."
        ),
    )
    network: Name | None = Field(
        None,
        description=(
            "The untagged (native) network of this LAN. All uplinks to the LAN inherit this setting. "
            "To override the setting, set the key 'network' or 'trunk' on an uplink."
        ),
    )
    trunk: dict[Name, Vlan] = Field(
        default_factory=dict,
        description=(
            "The networks that use VLAN tags on the LAN. Map each network name to a VLAN ID. The "
            "mapping applies to every uplink to this LAN, unless the uplink sets its own 'network' or "
            "'trunk'."
        ),
    )
    shared_with_host: bool = Field(
        False,
        description=(
            "Set this key to true if the hosts also use their NIC on this LAN for their own traffic. "
            "The IP addresses and routes of each host then keep working after the NIC is connected to "
            "the bridge. Default: false."
        ),
    )


Spanning = Overlay | Lan
"""Nodes that join hosts, and are on none."""

Node = Annotated[
    Bridge | LinuxBridge | Namespace | Tun | Vm | Uplink | Overlay | Lan, Field(discriminator="kind")
]


class Link(Entity):
    """A link connects two nodes, or connects an interface to a bridge."""

    ends: tuple[EndText, EndText] = Field(
        description=(
            "The two nodes or interfaces that the link connects, each written as 'node' or 'node:interface'."
        )
    )
    kind: Literal["auto", "veth", "patch", "vxlan", "geneve", "vlan"] = Field(
        "auto",
        description=(
            "The type of the link. Use 'veth' or 'patch' on one host, and 'vxlan' or 'geneve' between "
            "hosts. vswitchctl sets 'vlan' on the links of VLAN interfaces. Default: auto, which selects a "
            "suitable type."
        ),
    )
    port: UdpPort | None = Field(
        None,
        description=(
            "The UDP port of the tunnel, if the link is a tunnel. Default: 4789 for VXLAN, and 6081 for "
            "Geneve."
        ),
    )
    cost: int = Field(
        1,
        ge=1,
        le=65535,
        description=(
            "The cost of the link. Unicast traffic uses the path with the lowest total cost. Default: 1."
        ),
    )

    @property
    def ways(self) -> tuple[tuple[str, str], tuple[str, str]]:
        """Each end, with the other one."""
        return self.ends, self.ends[::-1]


class Qos(Entity):
    """A QoS profile: a named set of rate limits that interfaces can use.

    The direction 'in' is traffic to the interface, and 'out' is traffic from the interface.
    """

    max_rate: Rates | None = Field(
        None,
        description=(
            "The maximum rate in bits per second, such as 100mbit. Write one value for both directions, or "
            "{in: ..., out: ...}. Default: no limit."
        ),
    )
    burst: Bursts | None = Field(
        None,
        description=(
            "The amount of data that may be sent in a burst above 'max_rate', such as 1mbit or "
            "64kbyte. Default: the amount that 'max_rate' allows in 0.25 seconds, but at least two "
            "frames."
        ),
    )
    min_rate: Rate | None = Field(
        None,
        description=(
            "The guaranteed rate at which the interface can send when other interfaces compete for "
            "bandwidth, such as 15mbit. This key needs the kernel datapath. Default: no guarantee."
        ),
    )
    max_pps: PacketRates | None = Field(
        None,
        description=(
            "The maximum number of packets per second, such as 500pps or 2kpps. Write one value for both "
            "directions, or {in: ..., out: ...}. Default: no limit."
        ),
    )
    mechanism: Literal["meter", "queue", "police"] = Field(
        "meter",
        description=(
            "The mechanism that enforces 'max_rate' on traffic to the interface. A 'meter' drops excess "
            "packets. A 'queue' delays excess packets, and needs the kernel datapath. The value 'police' "
            "is not supported. Default: meter."
        ),
    )
    dscp: Dscp | None = Field(
        None,
        description=(
            "The DSCP value to set on every IP packet that the interface sends: a number from 0 to 63, or "
            "a name such as ef or af41. Default: packets keep their DSCP value."
        ),
    )


class Group(Entity):
    """A group is a named list of IP addresses or endpoints.

    All endpoints in a group must belong to the same tenant. ACL rules can use the group as a peer.
    """

    members: Annotated[tuple[EndText, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "The interfaces in the group, each as 'node:interface', or as NETWORK/DOMAIN for a VM that "
            "joins a network through libvirt. Default: none."
        ),
    )
    addresses: Annotated[tuple[Cidr, ...], ONE_OR_MANY] = Field(
        (), description="The IP addresses and subnets in the group. Default: none."
    )


class RouterRoute(Entity):
    """A static route of a router."""

    to: RouteTarget = Field(
        description=(
            "The destination subnet of the route, such as 10.2.0.0/24. The value 'default' stands for "
            "0.0.0.0/0."
        )
    )
    via: Address = Field(
        description="The IP address of the next hop, which must be in one of the router's networks."
    )
    mac: Mac | None = Field(
        None,
        description=(
            "The MAC address of the next hop, if the next hop is behind an uplink. Default: the daemon "
            "resolves the MAC address with ARP or neighbour discovery."
        ),
    )


class Router(Entity):
    """A distributed router forwards packets between networks.

    The first bridge that receives a packet routes that packet.
    """

    tenant: Name
    networks: Annotated[tuple[Name, ...], ONE_OR_MANY] = Field(
        description="The names of the networks that the router connects. Each network must have a 'gateway'."
    )
    connects: Annotated[tuple[Name, ...], ONE_OR_MANY] = Field(
        (), description="The other tenants whose networks the router may connect to. Default: none."
    )
    routes: Annotated[tuple[RouterRoute, ...], ONE_OR_MANY] = Field(
        (), description="The static routes of the router. Default: none."
    )
    outside: Name | None = Field(
        None,
        description=(
            "The name of the network on the outside of the router's NAT. Several routers can share an "
            "outside network. Default: no NAT."
        ),
    )
    nat: Pool | None = Field(
        None,
        description=(
            "The router's source NAT address in the outside network. You can also give a pool of "
            "addresses, such as 198.51.100.16/30. Default: no source NAT. Without source NAT, an "
            "interface needs a floating IP to reach the outside network."
        ),
    )
    floating: dict[OuterAddress, EndText] = Field(
        default_factory=dict,
        description=(
            "The floating IPs (one-to-one NAT), as a mapping from an outside address to a target. Write "
            "the target as 'node', 'node:interface' or NETWORK/DOMAIN. Default: none."
        ),
    )
    forwards: Annotated[tuple[Forward, ...], ONE_OR_MANY] = Field(
        (), description="The port forwards from the outside network to interfaces. Default: none."
    )


class Expect(Entity):
    """This section states which endpoints must be able to reach each other.

    `vswitchctl verify` checks these expectations.
    """

    reachable: Annotated[tuple[tuple[EndText, ...], ...], BeforeValidator(_one_group)] = Field(
        (),
        description=(
            "A list of groups of endpoints. Endpoints in the same group must be able to reach each "
            "other. They must not reach any endpoint outside their group."
        ),
    )


def with_trunk(node: Namespace | Vm, networks: Mapping[str, Network]) -> Namespace | Vm:
    """With a VLAN interface for each network that a trunk of the node carries and none is declared for."""
    more = dict[str, Interface]()
    for name, interface in node.interfaces.items():
        if interface.trunk is not None and not (isinstance(node, Vm) and tag_of(name)):
            own = {one.network for other, one in node.interfaces.items() if name in (other, base_of(other))}
            more |= {
                f"{name}.{network.vlan}": Interface(network=carried, port_security=False)
                for carried, network in networks.items()
                if network.tenant == node.tenant and network.vlan is not None and carried not in own
            }
    fresh = {name: interface for name, interface in more.items() if name not in node.interfaces}
    return node.model_copy(update={"interfaces": {**node.interfaces, **fresh}}) if fresh else node


def _refuse_large_trunks(nodes: Mapping[str, Node], tagged: Mapping[str, Network]) -> None:
    """Raise ValueError if `trunk: all` would add too many interfaces. Existing interfaces do not count."""
    tenant_networks = Counter(network.tenant for network in tagged.values())
    added = 0
    for node in nodes.values():
        if isinstance(node, (Namespace, Vm)):
            trunks = sum(interface.trunk is not None for interface in node.interfaces.values())
            added += max(0, trunks * tenant_networks[node.tenant] - len(node.interfaces))
    if added > MAX_TRUNK_INTERFACES:
        raise ValueError(
            f"'trunk: all' would add {added:,} VLAN interfaces, and the limit is {MAX_TRUNK_INTERFACES:,}; "
            "declare only the VLAN interfaces that each node needs"
        )


class Topology(Entity):
    """A topology: the hosts, networks, nodes, links, routers and policy of a virtual network."""

    name: Name
    hosts: dict[Name, Host] = Field(default_factory=dict)
    tenants: dict[Name, Tenant] = Field(default_factory=dict)
    networks: dict[Name, Network] = Field(
        default_factory=dict, description="The layer 2 networks, by name. Default: none."
    )
    nodes: dict[Name, Node] = Field(
        default_factory=dict,
        description=(
            "The nodes, by name: bridges, VMs, namespaces, uplinks, LANs and overlays. Default: none."
        ),
    )
    links: Annotated[tuple[Link, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "The links between nodes. Default: links are created only from the node keys 'bridge' and "
            "'hosts'."
        ),
    )
    qos: dict[Name, Qos] = Field(
        default_factory=dict, description="The QoS profiles (rate limits), by name. Default: none."
    )
    groups: dict[Name, Group] = Field(
        default_factory=dict,
        description=(
            "The groups of endpoints or addresses that ACL rules can refer to, by name. Default: none."
        ),
    )
    acls: dict[Name, Annotated[tuple[Rule, ...], ONE_OR_MANY]] = Field(
        default_factory=dict,
        description="The access control lists (ACLs), by name. Each ACL is a list of rules. Default: none.",
    )
    routers: dict[Name, Router] = Field(
        default_factory=dict,
        description="The routers, by name. Default: no traffic is routed between networks.",
    )
    expect: Expect | None = Field(
        None,
        description=(
            "The connectivity that 'vswitchctl verify' must confirm. Default: the command runs only "
            "its standard checks."
        ),
    )

    @model_validator(mode="after")
    def _complete_uplinks(self) -> Self:
        """Make the uplinks that links between LANs and bridges stand for; all else knows uplinks alone."""
        lans = {name: node for name, node in self.nodes.items() if isinstance(node, Lan)}
        if not lans:
            return self
        nodes, links = dict(self.nodes), list(self.links)
        for number, link in enumerate(links):
            for end, other in link.ways:
                lan, name = lans.get(other), f"{other}-{end}"
                if lan and lan.interface and isinstance(nodes.get(end), Bridge) and name not in nodes:
                    nodes[name] = Uplink(
                        kind="uplink",
                        interface=lan.interface,
                        bond=lan.bond,
                        lan=other,
                        shared_with_host=lan.shared_with_host,
                    )
                    links[number] = link.model_copy(update={"ends": (end, name)})
        for name, node in nodes.items():
            lan = lans.get(node.lan or "") if isinstance(node, Uplink) else None
            if isinstance(node, Uplink) and lan and not (node.network or node.trunk):
                nodes[name] = node.model_copy(update={"network": lan.network, "trunk": lan.trunk})
        self.__dict__.update(nodes=nodes, links=tuple(links))  # frozen from here on
        return self

    @field_validator("nodes")
    @classmethod
    def _with_trunks(cls, nodes: dict[str, Node], info: ValidationInfo) -> dict[str, Node]:
        """Add the VLAN interfaces that 'trunk: all' stands for."""
        networks = {} if info.context is STORED else info.data.get("networks", {})
        networks = {name: network for name, network in networks.items() if network.vlan is not None}
        if networks:
            _refuse_large_trunks(nodes, networks)
        return {
            name: with_trunk(node, networks) if networks and isinstance(node, EndpointNode) else node
            for name, node in nodes.items()
        }

    @field_validator("links")
    @classmethod
    def _with_vlans(cls, links: tuple[Link, ...], info: ValidationInfo) -> tuple[Link, ...]:
        """Add the links of VLAN interfaces, which follow from that of the interface with their frames."""
        if info.context is STORED:
            return links
        nodes = info.data.get("nodes", {}).items()
        interfaces = {name: node.interfaces for name, node in nodes if isinstance(node, EndpointNode)}
        switches = {end: other for link in links if link.kind != "vlan" for end, other in link.ways}
        found = unlinked(interfaces, switches, {end for link in links for end in link.ends})
        return (*links, *(Link(ends=ends, kind="vlan") for ends in found))

    def interface(self, end: str) -> Interface | None:
        """The interface that 'node:interface' names, or None where there is none."""
        node_name, _, interface_name = end.partition(":")
        node = self.nodes.get(node_name)
        # A tuple of classes is examined in half the time of their union, and this is asked most of all.
        return node.interfaces.get(interface_name) if isinstance(node, (Namespace, Vm)) else None

    def endpoints(self) -> dict[str, Interface]:
        """Every 'node:interface' of the document, in its order."""
        return {
            f"{name}:{interface_name}": interface
            for name, node in self.nodes.items()
            if isinstance(node, EndpointNode)
            for interface_name, interface in node.interfaces.items()
        }

    def storm(self, end: str) -> Storm:
        """The limits on floods of 'node:interface', or of an uplink: its own, then its network's."""
        spec = self.interface(end) or self.nodes.get(end)
        if not isinstance(spec, Interface | Uplink):
            return Storm()
        network = self.networks.get(spec.network or "")
        return spec.storm.over(network.storm) if network is not None else spec.storm

    def limited(self) -> tuple[str, ...]:
        """Every 'node:interface' and uplink with limits that take a number, in the document's order.

        Their meters have their ids from it, and the queue by which an interface sends.
        """
        uplinks = [name for name, node in self.nodes.items() if isinstance(node, Uplink)]
        return tuple(end for end in (*self.endpoints(), *uplinks) if self._metered(end))

    def _metered(self, end: str) -> bool:
        interface = self.interface(end)
        profile = self.qos.get(interface.qos or "") if interface is not None else None
        rates = profile is not None and any((profile.max_rate, profile.max_pps, profile.min_rate))
        return rates or bool(self.storm(end))

    def endpoint_mac(self, end: str) -> str:
        """The declared MAC of 'node:interface', else the derived one; of a virtual machine its name."""
        node_name, _, interface_name = end.partition(":")
        interface = self.interface(end)
        declared = interface.mac if interface is not None else None
        if isinstance(self.nodes.get(node_name), Vm):
            return declared or nic_of(interface_name)
        return declared or derived_mac(self.name, end)

    def gateway_mac(self, network: str) -> str:
        """See `derived_macs.gateway_mac`."""
        return derived_macs.gateway_mac(self.name, network)

    def service_mac(self, network: str) -> str:
        """See `derived_macs.service_mac`."""
        return derived_macs.service_mac(self.name, network)

    def lan_gateway_mac(self, network: str, uplink: str) -> str:
        """See `derived_macs.lan_gateway_mac`."""
        return derived_macs.lan_gateway_mac(self.name, network, uplink)

    def next_hop_mac(self, network: str, address: str) -> str:
        """See `derived_macs.next_hop_mac`."""
        return derived_macs.next_hop_mac(self.name, network, address)

    def nat_host_mac(self, network: str) -> str:
        """See `derived_macs.nat_host_mac`."""
        return derived_macs.nat_host_mac(self.name, network)

    def nat_hop_mac(self, router: str, address: str) -> str:
        """See `derived_macs.nat_hop_mac`."""
        return derived_macs.nat_hop_mac(self.name, router, address)

    def endpoint_mtu(self, end: str) -> int:
        """The declared MTU of 'node:interface', else its network's."""
        interface = self.interface(end)
        if interface is None:
            raise KeyError(end)
        return interface.mtu or self.networks[interface.network].mtu


def split_end(end: str) -> tuple[str, str]:
    """'web1:eth0' -> ('web1', 'eth0'); 'br-a' -> ('br-a', '')."""
    node, _, interface = end.partition(":")
    return node, interface


def link_name(link: Link) -> str:
    """The entity name of a link: its ends in order, so that swapping them changes nothing."""
    return "--".join(sorted(link.ends))


def links_of(topology: Topology, node: str) -> Iterator[tuple[str, str, Link]]:
    """Of a node: its end, what that is linked to, and the link."""
    for link in topology.links:
        for end, other in link.ways:
            if split_end(end)[0] == node:
                yield end, other, link


def entities(topology: Topology) -> tuple[str, ...]:
    """Every entity of a topology by the name that owners and sources use."""
    return (
        *(f"hosts/{name}" for name in topology.hosts),
        *(f"tenants/{name}" for name in topology.tenants),
        *(f"networks/{name}" for name in topology.networks),
        *(f"nodes/{name}" for name in topology.nodes),
        *(f"interfaces/{end}" for end in topology.endpoints()),
        *(f"links/{link_name(link)}" for link in topology.links),
        *(f"acls/{name}" for name in topology.acls),
        *(f"routers/{name}" for name in topology.routers),
    )


def count_of(topology: Topology) -> int:
    """About the number of `entities`: most links are of one interface, so each link counts twice."""
    sections = "hosts", "tenants", "networks", "nodes", "links", "links", "acls", "routers"
    return sum(len(getattr(topology, name)) for name in sections)
