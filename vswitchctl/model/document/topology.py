"""The top-level model of the topology file, which also adds implicit uplinks and VLAN interfaces."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, NamedTuple, NewType, Self

from pydantic import (
    BeforeValidator,
    PrivateAttr,
    ValidationInfo,
    field_validator,
    model_validator,
)

from vswitchctl.model.derived import DerivedCache
from vswitchctl.model.document import derived_macs
from vswitchctl.model.document.acl import Group, Rule
from vswitchctl.model.document.assertions import ASSERTION_KINDS, Assertion, AssertionKind
from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.derived_macs import derived_mac
from vswitchctl.model.document.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
from vswitchctl.model.document.hosts import Host
from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.links import Link, link_id
from vswitchctl.model.document.networks import Network, Tenant
from vswitchctl.model.document.nodes import (
    Bridge,
    EndpointNode,
    Lan,
    Namespace,
    Node,
    Uplink,
    Vm,
)
from vswitchctl.model.document.qos import Qos, Storm
from vswitchctl.model.document.routers import Router
from vswitchctl.model.document.sflow import Sflow
from vswitchctl.model.document.spellings import (
    ONE_OR_MANY,
    STORED,
)
from vswitchctl.model.document.value_types import (
    EndText,
    Entity,
    Name,
)
from vswitchctl.model.document.vlan_interfaces import base_of, nic_of, tag_of, unlinked
from vswitchctl.model.entity_id import EntityId, Section
from vswitchctl.runtime.differences import without_keys

MAX_TRUNK_INTERFACES = 20_000
"""The maximum number of VLAN interfaces that `trunk: all` may generate in one topology."""


def _wrap_single_group(value: Any) -> Any:
    """Wrap a flat list of endpoint names in an outer list, so that [a, b] means [[a, b]]."""
    is_flat_list = isinstance(value, list | tuple) and value and all(isinstance(item, str) for item in value)
    return (value,) if is_flat_list else value


class Expect(Entity):
    """The `expect` section of a topology file states which traffic must pass, and which must not.

    `vswitchctl verify` checks all of its keys. `never` and `always` are also checked before every change.
    """

    reachable: Annotated[tuple[tuple[EndText, ...], ...], BeforeValidator(_wrap_single_group)] = key(
        (),
        description=(
            "A list of groups of endpoints. Endpoints in the same group must be able to reach each "
            "other. They must not reach any endpoint outside their group."
        ),
    )
    never: Annotated[tuple[Assertion, ...], ONE_OR_MANY] = key(
        (), since="0.9.0", description="The traffic of which no packet may arrive. Default: none."
    )
    always: Annotated[tuple[Assertion, ...], ONE_OR_MANY] = key(
        (), since="0.9.0", description="The traffic that must arrive and get its reply. Default: none."
    )

    @property
    def checks_groups(self) -> bool:
        """Check whether `reachable` applies. Without groups and assertions, it forbids all traffic."""
        return bool(self.reachable) or not (self.never or self.always)


class PlacedAssertion(NamedTuple):
    """An assertion with its position in the list `never` or `always`, which counts from 0."""

    kind: AssertionKind
    position: int
    assertion: Assertion

    @property
    def path(self) -> tuple[str, str, int]:
        return "expect", self.kind, self.position

    @property
    def entity(self) -> EntityId:
        return Section.EXPECT.part(self.kind, self.position + 1)

    @property
    def text(self) -> str:
        return f"{self.kind} {self.assertion.text}"


def list_assertions(expect: Expect | None) -> list[PlacedAssertion]:
    return [
        PlacedAssertion(kind, position, assertion)
        for kind in ASSERTION_KINDS
        for position, assertion in enumerate(getattr(expect, kind, ()))
    ]


def with_trunk(node: Namespace | Vm, networks: Mapping[str, Network]) -> Namespace | Vm:
    """Return the node with `trunk: all` expanded into one VLAN interface per network.

    Interfaces that the user has defined explicitly are not generated again.
    """
    generated = dict[str, Interface]()
    for name, interface in node.interfaces.items():
        if interface.trunk is None:
            continue
        if isinstance(node, Vm) and tag_of(name):  # A VLAN interface of a VM cannot carry further VLANs.
            continue
        declared_networks = _networks_on_device(node, name)
        for network_name, network in networks.items():
            is_carried = network.tenant == node.tenant and network.vlan is not None
            if is_carried and network_name not in declared_networks:
                generated[f"{name}.{network.vlan}"] = Interface(network=network_name, port_security=False)
    added = without_keys(generated, node.interfaces)
    if not added:
        return node
    return node.model_copy(update={"interfaces": {**node.interfaces, **added}})


def _networks_on_device(node: Namespace | Vm, device: str) -> set[str]:
    """Return the networks of an interface such as 'eth0', and of its VLAN interfaces such as 'eth0.101'."""
    return {
        interface.network for name, interface in node.interfaces.items() if device in (name, base_of(name))
    }


def _inherit_lan_networks(nodes: dict[str, Node], lans: Mapping[str, Lan]) -> None:
    """Copy the networks of a LAN to each of its uplinks that names no networks."""
    for name, node in nodes.items():
        if not isinstance(node, Uplink) or node.network or node.trunk:
            continue
        lan = lans.get(node.lan or "")
        if lan:
            nodes[name] = node.model_copy(update={"network": lan.network, "trunk": lan.trunk})


def _refuse_large_trunks(nodes: Mapping[str, Node], tagged: Mapping[str, Network]) -> None:
    """Raise ValueError if `trunk: all` would generate too many new VLAN interfaces."""
    tenant_networks = Counter(network.tenant for network in tagged.values())
    added = 0
    for node in nodes.values():
        if isinstance(node, (Namespace, Vm)):
            trunks = sum(interface.trunk is not None for interface in node.interfaces.values())
            # The node's interfaces may already include the generated ones, which are not new.
            added += max(0, trunks * tenant_networks[node.tenant] - len(node.interfaces))
    if added > MAX_TRUNK_INTERFACES:
        raise InvalidValue(
            f"'trunk: all' would add {added:,} VLAN interfaces, and the limit is {MAX_TRUNK_INTERFACES:,}",
            "declare only the VLAN interfaces that each node needs",
        )


class Topology(Entity):
    """A topology: the hosts, networks, nodes, links, routers and policy of a virtual network."""

    name: Name = key(placeholder="my-network")
    hosts: dict[Name, Host] = key(default_factory=dict)
    tenants: dict[Name, Tenant] = key(default_factory=dict)
    networks: dict[Name, Network] = key(
        default_factory=dict, description="The layer 2 networks, by name. Default: none."
    )
    nodes: dict[Name, Node] = key(
        default_factory=dict,
        description=(
            "The nodes, by name: bridges, VMs, namespaces, uplinks, LANs and overlays. Default: none."
        ),
    )
    links: Annotated[tuple[Link, ...], ONE_OR_MANY] = key(
        (),
        description=(
            "The links between nodes. Default: links are created only from the node keys 'bridge' and "
            "'hosts'."
        ),
    )
    qos: dict[Name, Qos] = key(
        default_factory=dict, description="The QoS profiles (rate limits), by name. Default: none."
    )
    groups: dict[Name, Group] = key(
        default_factory=dict,
        description=(
            "The groups of endpoints or addresses that ACL rules can refer to, by name. Default: none."
        ),
    )
    acls: dict[Name, Annotated[tuple[Rule, ...], ONE_OR_MANY]] = key(
        default_factory=dict,
        description="The access control lists (ACLs), by name. Each ACL is a list of rules. Default: none.",
    )
    routers: dict[Name, Router] = key(
        default_factory=dict,
        description="The routers, by name. Default: no traffic is routed between networks.",
    )
    expect: Expect | None = key(
        None,
        description=(
            "The assertions that every change must keep, and the connectivity that 'vswitchctl verify' must "
            "confirm. Default: none."
        ),
    )
    sflow: Sflow | None = key(
        None,
        since="0.8.0",
        description="The sFlow collectors that receive packet samples. Default: no packets are sampled.",
    )

    _derived_cache: DerivedCache = PrivateAttr(default_factory=DerivedCache)

    @property
    def derived_cache(self) -> DerivedCache:
        """Return the cache of the data that is derived from this topology and from its copies."""
        # Reading the private attribute by its name would take ten times as long.
        return self.__pydantic_private__["_derived_cache"]  # type: ignore[index, no-any-return]

    def use_derived_cache(self, cache: DerivedCache) -> None:
        self._derived_cache = cache

    @model_validator(mode="after")
    def _complete_uplinks(self) -> Self:
        """Create an uplink node for each link between a physical LAN and a bridge.

        The rest of the code can then treat these links like ordinary uplinks.
        """
        lans = {name: node for name, node in self.nodes.items() if isinstance(node, Lan)}
        if not lans:
            return self
        nodes = dict(self.nodes)
        links = list(self.links)
        for number, link in enumerate(links):
            for end, peer in link.ways:
                lan = lans.get(peer)
                name = f"{peer}-{end}"
                if lan and lan.interface and isinstance(nodes.get(end), Bridge) and name not in nodes:
                    nodes[name] = Uplink(
                        kind="uplink",
                        interface=lan.interface,
                        bond=lan.bond,
                        lan=peer,
                        shared_with_host=lan.shared_with_host,
                    )
                    links[number] = link.model_copy(update={"ends": (end, name)})
        _inherit_lan_networks(nodes, lans)
        # The model is frozen, so this validator has to write to `__dict__` directly.
        self.__dict__.update(nodes=nodes, links=tuple(links))
        return self

    @field_validator("nodes")
    @classmethod
    def _with_trunks(cls, nodes: dict[str, Node], info: ValidationInfo) -> dict[str, Node]:
        """Expand each `trunk: all` key into VLAN interfaces."""
        # A stored topology already contains its VLAN interfaces.
        networks = {} if info.context is STORED else info.data.get("networks", {})
        tagged = {name: network for name, network in networks.items() if network.vlan is not None}
        if not tagged:
            return dict(nodes)
        _refuse_large_trunks(nodes, tagged)
        return {
            name: with_trunk(node, tagged) if isinstance(node, EndpointNode) else node
            for name, node in nodes.items()
        }

    @field_validator("links")
    @classmethod
    def _with_vlans(cls, links: tuple[Link, ...], info: ValidationInfo) -> tuple[Link, ...]:
        """Link each VLAN interface to the same bridge as its parent interface."""
        if info.context is STORED:
            return links
        nodes = info.data.get("nodes", {}).items()
        interfaces = {name: node.interfaces for name, node in nodes if isinstance(node, EndpointNode)}
        switches: dict[str, str] = {}
        linked = set[str]()
        for link in links:
            linked.update(link.ends)
            if link.kind != "vlan":
                switches.update(link.ways)  # Map each end of the link to the opposite end.
        missing_links = unlinked(interfaces, switches, linked)
        return (*links, *(Link(ends=ends, kind="vlan") for ends in missing_links))

    def interface(self, end: str) -> Interface | None:
        """Return the interface with the name 'node:interface', or None if it does not exist."""
        # This is a hot path, so it avoids `split_end`, and passes a tuple instead of a union to `isinstance`.
        node_name, _, interface_name = end.partition(":")
        node = self.nodes.get(node_name)
        return node.interfaces.get(interface_name) if isinstance(node, (Namespace, Vm)) else None

    def endpoints(self) -> dict[str, Interface]:
        """Return all interfaces of the topology in file order, indexed by 'node:interface'."""
        interfaces = {}
        for name, node in self.nodes.items():
            # Compare the type directly first, because a failing `isinstance` check is slow.
            if type(node) is Vm or isinstance(node, EndpointNode):
                for interface_name, interface in node.interfaces.items():
                    interfaces[f"{name}:{interface_name}"] = interface
        return interfaces

    def storm(self, end: str) -> Storm:
        """Return the storm control limits of an interface or uplink, with defaults from its network."""
        spec = self.interface(end) or self.nodes.get(end)
        if not isinstance(spec, Interface | Uplink):
            return Storm()
        network = self.networks.get(spec.network or "")
        return spec.storm.over(network.storm) if network is not None else spec.storm

    def limited(self) -> tuple[str, ...]:
        """Return the names of the rate-limited interfaces and uplinks, which need meter and queue IDs.

        The names are in the order of the topology file.
        """
        uplinks = [name for name, node in self.nodes.items() if type(node) is Uplink]
        limited_networks = {name for name, network in self.networks.items() if network.storm}
        candidates = [
            end
            for end, interface in self.endpoints().items()
            if interface.qos or interface.storm or interface.network in limited_networks
        ]
        return tuple(end for end in (*candidates, *uplinks) if self._is_rate_limited(end))

    def _is_rate_limited(self, end: str) -> bool:
        interface = self.interface(end)
        profile = self.qos.get(interface.qos or "") if interface is not None else None
        has_rate = profile is not None and any((profile.max_rate, profile.max_pps, profile.min_rate))
        return has_rate or bool(self.storm(end))

    def endpoint_mac(self, end: str) -> str:
        """Return the MAC address of the interface 'node:interface'.

        The default is the NIC's address for a VM, and a generated address for a namespace.
        """
        node_name, _, interface_name = end.partition(":")  # A hot path, like `interface`.
        interface = self.interface(end)
        declared = interface.mac if interface is not None else None
        if isinstance(self.nodes.get(node_name), Vm):
            return declared or nic_of(interface_name)
        return declared or derived_mac(self.name, end)

    def gateway_mac(self, network: str) -> str:
        """Return the MAC address of a network's gateway, which is the same on every bridge."""
        return derived_macs.gateway_mac(self.name, network)

    def service_mac(self, network: str) -> str:
        """Return the MAC address of a network's DHCP and DNS service."""
        return derived_macs.service_mac(self.name, network)

    def lan_gateway_mac(self, network: str, uplink: str) -> str:
        """Return the MAC address that a gateway uses on a physical LAN. It differs for each uplink."""
        return derived_macs.lan_gateway_mac(self.name, network, uplink)

    def next_hop_mac(self, network: str, address: str) -> str:
        """Return a placeholder for a next hop's MAC address, which must be learned at run time."""
        return derived_macs.next_hop_mac(self.name, network, address)

    def nat_host_mac(self, network: str) -> str:
        """Return the MAC address of a network's NAT gateway on the physical LAN."""
        return derived_macs.nat_host_mac(self.name, network)

    def nat_hop_mac(self, router: str, address: str) -> str:
        """Return the temporary destination MAC address that a packet has between routing and NAT."""
        return derived_macs.nat_hop_mac(self.name, router, address)

    def endpoint_mtu(self, end: str) -> int:
        """Return the MTU of the interface 'node:interface'. The default is the MTU of its network."""
        interface = self.interface(end)
        if interface is None:
            raise KeyError(end)
        return interface.mtu or self.networks[interface.network].mtu


Written = NewType("Written", Topology)
"""A topology as its file declares it, without joined VMs, migrations or libvirt's facts.

Only such a topology may be stored, exported or compared with a file. An effective one would turn joined VMs
into declared ones, which leave their port groups. Convert to this type only where a file or a row is read.
"""


def links_of(topology: Topology, node: str) -> Iterator[tuple[str, str, Link]]:
    """Yield (local endpoint, peer endpoint, link) for each link that is attached to the node."""
    for link in topology.links:
        for (end, peer), name in zip(link.ways, link.nodes, strict=True):
            if name == node:
                yield end, peer, link


def entities(topology: Topology) -> tuple[EntityId, ...]:
    """Return the names of the topology's objects, such as 'nodes/web1' and 'acls/web'."""
    return (
        *(Section.HOSTS.id(name) for name in topology.hosts),
        *(Section.TENANTS.id(name) for name in topology.tenants),
        *(Section.NETWORKS.id(name) for name in topology.networks),
        *(Section.NODES.id(name) for name in topology.nodes),
        *(Section.INTERFACES.id(end) for end in topology.endpoints()),
        *(link_id(link) for link in topology.links),
        *(Section.ACLS.id(name) for name in topology.acls),
        *(Section.ROUTERS.id(name) for name in topology.routers),
    )


def count_of(topology: Topology) -> int:
    """Quickly estimate the number of objects in a topology.

    To save time, the function assumes one interface per link instead of counting the interfaces.
    """
    sections = "hosts", "tenants", "networks", "nodes", "links", "acls", "routers"
    estimated_interfaces = len(topology.links)
    return estimated_interfaces + sum(len(getattr(topology, name)) for name in sections)
