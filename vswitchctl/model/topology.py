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

from vswitchctl.model import derived_macs
from vswitchctl.model.address_ranges import address_range, one_range
from vswitchctl.model.derived_macs import derived_mac
from vswitchctl.model.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
from vswitchctl.model.dhcp import ClientDhcp, DhcpSwitch
from vswitchctl.model.endpoints import parse_server_address
from vswitchctl.model.kernel_limits import IFNAME_MAX
from vswitchctl.model.limits import Bursts, Dscp, PacketRates, Rate, Rates, Storm
from vswitchctl.model.nat import Forward, OuterAddress, Pool
from vswitchctl.model.policy import Cidr, Rule
from vswitchctl.model.spellings import (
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
from vswitchctl.model.vlan_interfaces import base_of, nic_of, tag_of, unlinked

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
    Field(description="letters, digits, '_', '.', '-'"),
]


def _nic_mac(value: str) -> str:
    nic, dot, tag = value.partition(".")
    if tag_of(value):
        return _nic_mac(nic) + dot + tag
    address = mac(value)
    if address != value:
        raise ValueError(f'a NIC is named by its MAC address in lower case; write "{address}"')
    return address


def _domain_name(value: str) -> str:
    if not value.isprintable() or "/" in value or value != value.strip():
        raise ValueError("not the name of a domain; write it as 'virsh list --all' shows it")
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
    int, Field(ge=0, le=65535, description="most MACs that the switch learns behind it; 0: none is learned")
]
EndText = Annotated[str, Field(description="'node' or 'node:interface'", min_length=1)]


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

    description: str = ""


class Route(Entity):
    """A route inside a namespace, or between hosts."""

    to: RouteTarget
    via: Address


class Host(Entity):
    """A machine with a daemon of its own, where nodes are. A topology without any is on one machine."""

    address: TunnelAddress | None = Field(
        None, description="where the tunnels of other hosts reach it; with its prefix if 'underlay' is given"
    )
    underlay: str | None = Field(
        None,
        min_length=1,
        max_length=IFNAME_MAX,
        description="the device towards other hosts, which gets the address; used as found where absent",
    )
    routes: Annotated[tuple[Route, ...], ONE_OR_MANY] = Field(
        (), description="to hosts that are not in the subnet of its address"
    )
    mtu: Mtu = Field(1500, description="of the way to the other hosts")
    labels: dict[Name, str] = Field(default_factory=dict, description="what it is, for people")


class Tenant(Entity):
    """An owner of networks and namespaces. Two tenants exchange no packet, unless a router connects them."""


class AllowedPair(Entity):
    """A source that an interface may use beside its own MAC with its own addresses."""

    mac: Mac | None = Field(None, description="Default: the interface's own MAC address.")
    ip: AllowedAddresses | None = Field(
        None, description="An address or a subnet. Default: the interface's own addresses."
    )


class PortGroup(Entity):
    """What a NIC has that joins a network by its name in libvirt: see the same keys of an interface."""

    port_security: StrictBool = True
    dhcp_server: StrictBool = False
    router: StrictBool = False
    acls: Annotated[tuple[Name, ...], ONE_OR_MANY] = ()
    learn_limit: LearnLimit = LEARN_LIMIT
    qos: Name | None = None
    storm: Storm = Storm()
    trunk: Literal["all"] | None = None
    allowed: Annotated[tuple[AllowedPair, ...], ONE_OR_MANY] = Field(
        (), description="additional source addresses that each NIC in the port group may use"
    )


class Network(Entity):
    """An L2 segment of one tenant."""

    tenant: Name
    subnets: Annotated[tuple[Subnet, ...], ONE_OR_MANY] = ()
    gateway: Annotated[tuple[Address, ...], ONE_OR_MANY] = Field(
        (), description="the router's address in each subnet that is routed"
    )
    range: Annotated[tuple[AddressRange, ...], ONE_OR_MANY, AfterValidator(one_range)] = Field(
        (), description="what 'ip: auto' chooses from; whole subnets where absent"
    )
    reserved: Annotated[tuple[AddressRange, ...], ONE_OR_MANY] = Field(
        (), description="addresses that 'ip: auto' never chooses"
    )
    vlan: Vlan | None = Field(None, description="the tag on bridge links; chosen and kept where absent")
    vni: Vni | None = Field(None, description="its number in tunnels; chosen and kept where absent")
    mtu: Mtu = 1500
    mac_ageing: int = Field(
        MAC_AGEING, ge=1, le=65535, description="seconds without a frame from it until a MAC ages out"
    )
    storm: Storm = Field(Storm(), description="limits of what each of its ports to the outside floods")
    dhcp: DhcpSwitch = Field(
        None, description="true, or its options: endpoints get their addresses, router and names here"
    )
    libvirt: LibvirtName = Field(
        None, description="its name in libvirt, 'true' for the same: a NIC that names it there is a member"
    )
    portgroups: dict[Name, PortGroup] = Field(
        default_factory=dict, description="policy of members that name one there; 'default' is of all others"
    )


class Interface(Entity):
    """A network interface of an endpoint: one MAC in one network."""

    network: Name
    ip: Annotated[tuple[InterfaceAddress, ...], ONE_OR_MANY] = ()
    chosen: tuple[InterfaceAddress, ...] | None = Field(
        None, description="those of 'ip' that were chosen for 'auto'; written by the product"
    )
    mac: Mac | None = Field(None, description="derived from the topology, node and interface where absent")
    mtu: Mtu | None = Field(None, description="the network's where absent")
    port_security: StrictBool = Field(True, description="drop what carries another's MAC or address")
    allowed: Annotated[tuple[AllowedPair, ...], ONE_OR_MANY] = Field(
        (), description="further sources it may use"
    )
    dhcp_server: StrictBool = Field(False, description="it may send what only DHCP servers and relays send")
    router: StrictBool = Field(False, description="it may send router advertisements and redirects")
    acls: Annotated[tuple[Name, ...], ONE_OR_MANY] = ()
    bypass: StrictBool = Field(
        False, description="of a virtual machine: it may bypass the switch, so nothing here is enforced"
    )
    learn_limit: LearnLimit = LEARN_LIMIT
    qos: Name | None = Field(None, description="the profile of its limits")
    storm: Storm = Field(Storm(), description="limits of what it floods, over those of its network")
    trunk: Literal["all"] | None = Field(
        None, description="trusted with all networks of its tenant, each by its 'vlan' and with any address"
    )
    dhcp: ClientDhcp | None = Field(None, description="what it gets by DHCP beside its address")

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
        None, description="where it is; the host of the bridge that it is linked to where absent"
    )


class Bridge(Placed):
    """An Open vSwitch bridge. With 'openflow' it is on a machine without a daemon, for that of 'host'."""

    kind: Literal["bridge"]
    datapath: Literal["auto", "system", "netdev"] = "auto"
    ovsdb: EndpointText | None = Field(
        None, description="where that machine's Open vSwitch has its database; only flows are set without"
    )
    openflow: EndpointText | None = Field(None, description="where that bridge takes OpenFlow sessions")
    address: Address | None = Field(None, description="where tunnels reach that machine")
    unprotected: StrictBool = Field(
        False,
        description="allows 'tcp:' endpoints, unencrypted: machines on the path can control the switch",
    )

    @property
    def switch(self) -> str | None:
        """The switch of another machine that it is a bridge of; None of a host's own."""
        return self.ovsdb or self.openflow


class LinuxBridge(Placed):
    """A bridge of the Linux kernel; a plain segment of one network."""

    kind: Literal["linux-bridge"]
    network: Name
    external: StrictBool = Field(
        False, description="managed by other software, such as libvirt: linked, neither created nor removed"
    )
    learn_limit: LearnLimit = LEARN_LIMIT


class Namespace(Placed):
    """A network namespace of one tenant, with interfaces linked to bridges."""

    kind: Literal["namespace"]
    tenant: Name
    interfaces: dict[Name, Interface] = Field(default_factory=dict)
    routes: Annotated[tuple[Route, ...], ONE_OR_MANY] = ()
    default_route: StrictBool = Field(True, description="by its network's gateway, where there is one")
    movable: StrictBool = Field(False, description="'vswitchctl migrate' may hand it over to another host")
    standalone: StrictBool = Field(
        False, description="added by itself: an apply of a file without it leaves it in place"
    )


class Vm(Placed):
    """A virtual machine of libvirt's, known by its domain's name; its NICs by their MAC addresses."""

    kind: Literal["vm"]
    tenant: Name
    domain: DomainName
    interfaces: dict[NicMac, Interface] = Field(default_factory=dict)
    standalone: StrictBool = Field(
        False, description="added by itself: an apply of a file without it leaves it in place"
    )

    @property
    def nics(self) -> tuple[str, ...]:
        """The MAC addresses that name its NICs, each once: one may have only VLAN interfaces."""
        return tuple(dict.fromkeys(map(nic_of, self.interfaces)))


def may_move(node: object) -> TypeGuard[Vm | Namespace]:
    """Whether a node may be on another host than the one of its file."""
    return isinstance(node, Vm) or (isinstance(node, Namespace) and node.movable)


class Tun(Namespace):
    """A namespace with a TUN device in it, for a program that moves packets and not frames, as a VPN does.

    It forwards between the device and its interfaces.
    """

    kind: Literal["tun"]  # type: ignore[assignment]  # the tag of Node
    device: str = Field("tun0", min_length=1, max_length=IFNAME_MAX)
    ip: Annotated[tuple[InterfaceAddress, ...], ONE_OR_MANY] = ()
    mtu: Mtu = 1500
    user: int | None = Field(
        None, ge=0, le=UID_MAX, description="the user id that may open it; root alone where absent"
    )


EndpointNode = Namespace | Vm
"""Nodes with interfaces that are endpoints."""


SEPARATE = "separate"
"""`lan` of an uplink to a physical LAN that no other uplink leads to."""


class Bond(BaseModel):
    """How the interfaces of an uplink share its traffic: ovs-vswitchd.conf.db(5), "Bonding Configuration"."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    mode: Literal["active-backup", "balance-slb", "balance-tcp"] = "active-backup"
    lacp: Literal["active", "passive"] | None = Field(
        None, description="active with balance-tcp, and none with the other modes, where absent"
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
    """A device of the host that leads out of the topology: untagged in one network, or tagged in several."""

    kind: Literal["uplink"]
    interface: _Devices = Field(description="a device of the host, or a list of those that form a bond")
    bond: Bond = Field(Bond(), description="of several interfaces: how they share the traffic")
    network: Name | None = None
    trunk: dict[Name, Vlan] = Field(default_factory=dict)
    lan: Name | None = Field(
        None,
        description="the physical LAN that it leads to; 'separate': one that no other uplink leads to. "
        "Where absent, uplinks of several hosts with the same VLAN tag for a network lead to one LAN",
    )
    learn_limit: LearnLimit = LEARN_LIMIT
    storm: Storm = Field(Storm(), description="limits of what comes in by it as floods")
    rate: Rate | None = Field(
        None, description="of the line behind it: a queue holds what leaves to that; the device's if absent"
    )
    shared_with_host: bool = Field(
        False, description="the host goes on using the interface itself, with its own IP addresses and routes"
    )

    @property
    def interfaces(self) -> tuple[str, ...]:
        """Its devices: one, or the members of its bond."""
        return (self.interface,) if isinstance(self.interface, str) else self.interface

    @property
    def bonded(self) -> bool:
        return len(self.interfaces) > 1


class Overlay(Entity):
    """A full mesh of tunnels between the bridges that are linked to it."""

    kind: Literal["overlay"]
    encapsulation: Literal["vxlan", "geneve"] = "vxlan"
    port: UdpPort | None = Field(None, description="UDP port of its tunnels; the standard's where absent")


class Lan(Entity):
    """A physical LAN that uplinks of several hosts lead to. A link to a bridge makes an uplink there."""

    kind: Literal["lan"]
    interface: _Devices | None = Field(
        None, description="the device of each host that leads to it, or a list of those that form a bond"
    )
    bond: Bond = Field(Bond(), description="of several interfaces: how they share the traffic")
    network: Name | None = Field(None, description="of its uplinks, untagged, where they name none")
    trunk: dict[Name, Vlan] = Field(
        default_factory=dict, description="VLAN tags of its uplinks, where they have none"
    )
    shared_with_host: bool = Field(
        False, description="each host goes on using that device itself, with its own IP addresses and routes"
    )


Spanning = Overlay | Lan
"""Nodes that join hosts, and are on none."""

Node = Annotated[
    Bridge | LinuxBridge | Namespace | Tun | Vm | Uplink | Overlay | Lan, Field(discriminator="kind")
]


class Link(Entity):
    """An edge of the graph between two ends, each 'node' or 'node:interface'."""

    ends: tuple[EndText, EndText]
    kind: Literal["auto", "veth", "patch", "vxlan", "geneve", "vlan"] = "auto"
    port: UdpPort | None = Field(None, description="UDP port of a tunnel; the standard's where absent")
    cost: int = Field(1, ge=1, le=65535)

    @property
    def ways(self) -> tuple[tuple[str, str], tuple[str, str]]:
        """Each end, with the other one."""
        return self.ends, self.ends[::-1]


class Qos(Entity):
    """A named profile of limits, for interfaces to name. Directions are seen from the interface."""

    max_rate: Rates | None = Field(None, description="maximum rate, e.g. 100mbit")
    burst: Bursts | None = Field(
        None, description="so much at once above it; a quarter of a second if absent"
    )
    min_rate: Rate | None = Field(
        None, description="what the interface can send in any case, where it competes with others"
    )
    max_pps: PacketRates | None = Field(None, description="maximum packets per second")
    mechanism: Literal["meter", "queue", "police"] = Field(
        "meter",
        description="what holds max_rate towards the interface: a meter drops, a queue delays",
    )
    dscp: Dscp | None = Field(None, description="the mark of every IP packet that the interface sends")


class Group(Entity):
    """Endpoints of one tenant, or addresses, that rules name together."""

    members: Annotated[tuple[EndText, ...], ONE_OR_MANY] = ()
    addresses: Annotated[tuple[Cidr, ...], ONE_OR_MANY] = ()


class RouterRoute(Entity):
    """A static route of a router. via: a next hop in one of its networks."""

    to: RouteTarget
    via: Address
    mac: Mac | None = Field(
        None, description="the next hop's, where it is behind an uplink; asked for where absent"
    )


class Router(Entity):
    """Routes between networks at their gateways, on whichever bridge a packet enters."""

    tenant: Name
    networks: Annotated[tuple[Name, ...], ONE_OR_MANY]
    connects: Annotated[tuple[Name, ...], ONE_OR_MANY] = Field(
        (), description="other tenants; it may have their networks, too"
    )
    routes: Annotated[tuple[RouterRoute, ...], ONE_OR_MANY] = ()
    outside: Name | None = Field(
        None, description="the network to which addresses are translated (NAT); routers may share it"
    )
    nat: Pool | None = Field(
        None, description="the address that its networks have outside, or a pool, e.g. 198.51.100.16/30"
    )
    floating: dict[OuterAddress, EndText] = Field(
        default_factory=dict, description="floating IPs, each with its interface or NETWORK/DOMAIN"
    )
    forwards: Annotated[tuple[Forward, ...], ONE_OR_MANY] = ()


class Expect(Entity):
    """What the author expects of the result: the proof that `verify` and the tests hold it to."""

    reachable: Annotated[tuple[tuple[EndText, ...], ...], BeforeValidator(_one_group)] = Field(
        (), description="groups of endpoints; all pairs inside a group exchange packets, no other pair does"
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
    """A whole document."""

    name: Name
    hosts: dict[Name, Host] = Field(default_factory=dict)
    tenants: dict[Name, Tenant] = Field(default_factory=dict)
    networks: dict[Name, Network] = Field(default_factory=dict)
    nodes: dict[Name, Node] = Field(default_factory=dict)
    links: Annotated[tuple[Link, ...], ONE_OR_MANY] = ()
    qos: dict[Name, Qos] = Field(default_factory=dict)
    groups: dict[Name, Group] = Field(default_factory=dict)
    acls: dict[Name, Annotated[tuple[Rule, ...], ONE_OR_MANY]] = Field(default_factory=dict)
    routers: dict[Name, Router] = Field(default_factory=dict)
    expect: Expect | None = None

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
