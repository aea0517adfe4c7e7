"""Generates a valid topology from a seed, and chooses the stations that misbehave."""

import random
from collections.abc import Sequence
from ipaddress import ip_network
from typing import Any

from tests.support.isolation.model import (
    CONTROL_PORT,
    PROBE_PORTS,
    TUNNEL_PORTS,
    Example,
    HostMembership,
    Network,
    Router,
    Rule,
    Station,
    Translation,
)

TOPOLOGY_NAME = "isolation"
SITE_ROUTER = "isp"
SHARED_NAMES = {"red": "blue", "blue": "red"}
"""A tenant's first network and its first station have the name of another tenant and of its router."""


def underlay_hosts(names: Sequence[str]) -> dict[str, Any]:
    """Return the `hosts` section of a topology file."""
    return {name: {"address": f"192.0.2.{n}/24", "underlay": "eth1"} for n, name in enumerate(names, 1)}


def generate_with_exits(seed: int, hosts: Sequence[str], *, has_zones: bool = True) -> Example:
    """Return the example of a seed, with routers that reach the outside through a host."""
    generator = Generator(seed, hosts, has_zones)
    generator.add_nat = generator.add_exits
    return generator.generate()


def generate(seed: int, hosts: Sequence[str], *, has_zones: bool = True) -> Example:
    """Return the example of a seed. ACLs and NAT are left out if the datapath has no conntrack zones."""
    return Generator(seed, hosts, has_zones).generate()


class Generator:
    def __init__(self, seed: int, hosts: Sequence[str], has_zones: bool) -> None:
        self.random = random.Random(seed)
        self.hosts = hosts
        self.has_zones = has_zones
        sections = ("tenants", "networks", "routers", "acls", "nodes")
        self.document: dict[str, Any] = {"name": TOPOLOGY_NAME, **{key: {} for key in sections}, "links": []}
        # The limits are high, because a meter that drops probes could hide a violation.
        self.document["qos"] = {"limited": {"max_rate": "200mbit", "dscp": "af21"}}
        self.example = Example(seed, self.document)
        self.bridge_hosts: dict[str, str] = {}

    def generate(self) -> Example:
        self.add_bridges()
        self.add_tenants()
        for network in self.example.networks:
            self.add_stations(network)
        if self.chance(0.3):
            self.add_vlan_interface()
        if self.chance(0.4):
            self.add_trunk()
        if self.chance(0.7):
            self.add_host_membership()
        if self.has_zones:
            self.add_nat()
            for station in self.example.stations:
                if station.kind == "endpoint" and self.chance(0.5):
                    self.add_acl(station)
        self.choose_senders()
        return self.example

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def link(self, *ends: str, **options: str) -> None:
        self.document["links"].append({"ends": list(ends), **options})

    def choose_bridge(self) -> str:
        return self.random.choice(list(self.bridge_hosts))

    def add_bridges(self) -> None:
        """Add a chain of bridges to each host, and join the hosts by an overlay."""
        has_tunnels = len(self.hosts) > 1
        if has_tunnels:
            self.document["hosts"] = underlay_hosts(self.hosts)
            encapsulation = self.random.choice(list(TUNNEL_PORTS))
            self.document["nodes"]["fabric"] = {
                "kind": "overlay",
                "encapsulation": encapsulation,
                "encryption": "none",
            }
        for host in self.hosts:
            previous = "fabric" if has_tunnels else None
            for _ in range(self.random.choice((1, 1, 2) if has_tunnels else (1, 2, 2, 3))):
                bridge = f"br{len(self.bridge_hosts)}"
                self.bridge_hosts[bridge] = host
                self.document["nodes"][bridge] = {"kind": "bridge", **({"host": host} if has_tunnels else {})}
                if previous:
                    kind = "veth" if previous != "fabric" and self.chance(0.5) else "auto"
                    self.link(previous, bridge, kind=kind)
                previous = bridge

    def add_tenants(self) -> None:
        """Add the networks and routers of each tenant. All tenants use the same subnets."""
        tenants = ("red", "blue", "green")[: self.random.choice((2, 2, 3))]
        for tenant in tenants:
            networks = [self.add_network(tenant, n) for n in range(1, self.random.choice((1, 1, 2)) + 1)]
            if not self.chance(0.6):
                continue
            options = {}
            if tenant == "blue" and self.chance(0.4):
                networks.append(self.add_network("red", 9))
                options["connects"] = "red"
            router = Router(networks)
            self.example.routers.append(router)
            names = [network.name for network in networks]
            self.document["routers"][tenant] = {"tenant": tenant, "networks": names, **options}
            for network in networks:
                network.router = router
                self.document["networks"][network.name]["gateway"] = list(map(str, network.gateways))

    def add_network(self, tenant: str, number: int) -> Network:
        subnets = [f"10.{number}.0.0/24", *([f"fd00:{number}::/64"] if self.chance(0.75) else [])]
        name = SHARED_NAMES[tenant] if tenant in SHARED_NAMES and number == 1 else f"{tenant}{number}"
        network = self.declare_network(name, tenant, subnets)
        if self.chance(0.5):
            network.has_dhcp = True
            # Without resolvers, the DNS service sends no query out of the test's namespaces.
            self.document["networks"][network.name]["dhcp"] = {"resolvers": []}
        return network

    def declare_network(self, name: str, tenant: str, subnets: list[str]) -> Network:
        network = Network(name, tenant, [ip_network(subnet) for subnet in subnets])
        self.example.networks.append(network)
        # The file declares the VLAN tags and the VNIs, so that forged frames can use the real numbers.
        vlan, vni = 100 + len(self.example.networks), 5000 + len(self.example.networks)
        self.example.vlans.append(vlan)
        self.example.vnis.append(vni)
        self.document["tenants"][tenant] = {}
        self.document["networks"][name] = {"tenant": tenant, "subnets": subnets, "vlan": vlan, "vni": vni}
        return network

    def add_stations(self, network: Network) -> None:
        """Add at least two stations, so that each station has a neighbour that receives its barriers."""
        for _ in range(self.random.choice((2, 2, 3))):
            self.add_endpoint(network, self.choose_bridge())
        if self.chance(0.3):
            bridge, linux_bridge = self.choose_bridge(), f"lb-{network.name}"
            self.document["nodes"][linux_bridge] = {"kind": "linux-bridge", "network": network.name}
            self.link(linux_bridge, bridge)
            station = self.add_station(network, "bridged", bridge)
            self.declare_interface(station)
            self.link(f"{station.namespace}:eth0", linux_bridge)
        if self.chance(0.2):
            self.add_uplink(self.add_station(network, "external", self.choose_bridge()), network=network.name)

    def add_station(self, network: Network, kind: Any, bridge: str, **fields: Any) -> Station:
        number = 11 + len(self.example.members(network))
        name = network.name if network.name in SHARED_NAMES and number == 11 else f"{network.name}-{number}"
        fields = {"namespace": name, "addresses": network.addresses(number), **fields}
        station = Station(network=network, kind=kind, host=self.bridge_hosts[bridge], bridge=bridge, **fields)
        self.example.stations.append(station)
        return station

    def declare_interface(self, station: Station) -> dict[str, Any]:
        network = station.network
        node = {"kind": "namespace", "tenant": network.tenant, "interfaces": {}}
        interfaces = self.document["nodes"].setdefault(station.namespace, node)["interfaces"]
        pairs = zip(station.addresses, network.subnets, strict=True)
        addresses = [f"{address}/{subnet.prefixlen}" for address, subnet in pairs]
        interfaces[station.device] = {"network": network.name, "ip": addresses}
        return interfaces[station.device]

    def add_endpoint(self, network: Network, bridge: str, **fields: Any) -> None:
        station = self.add_station(network, "endpoint", bridge, has_port_security=self.chance(0.6), **fields)
        interface = self.declare_interface(station)
        if not station.has_port_security:
            interface["port_security"] = False
        if self.chance(0.2):
            interface["qos"] = "limited"
        if self.chance(0.2):
            interface["storm"] = {"broadcast": "50kpps", "unknown_unicast": "50kpps"}
        if station.device == "eth0":
            self.link(f"{station.namespace}:eth0", bridge)

    def add_vlan_interface(self) -> None:
        """Give one endpoint a VLAN interface in another network of its tenant, if such a network exists."""
        candidates = [
            (station, network)
            for station in self.example.stations
            for network in self.example.networks
            if station.kind == "endpoint"
            and network is not station.network
            and network.tenant == station.network.tenant
        ]
        if candidates:
            station, network = self.random.choice(candidates)
            self.example.vlans.append(300)
            self.add_endpoint(network, station.bridge, namespace=station.namespace, device="eth0.300")

    def add_uplink(self, station: Station, **options: Any) -> None:
        station.host_device = device = f"up-{station.namespace}"
        self.declare_uplink(device, station.bridge, interface=device, **options)

    def declare_uplink(self, name: str, bridge: str, **options: Any) -> None:
        """Connect a LAN of its own, on which a DHCP service without a router needs its address."""
        self.document["nodes"][name] = {"kind": "uplink", "lan": "separate", **options}
        self.link(name, bridge)
        for carried in options.get("trunk") or [options["network"]]:
            network = self.document["networks"][carried]
            if "dhcp" in network and "gateway" not in network:
                network["dhcp"]["address"] = str(ip_network(network["subnets"][0])[-2])

    def add_trunk(self) -> None:
        bridge = self.choose_bridge()
        stations = [
            self.add_station(network, "external", bridge, namespace="trunk", vlan=vlan)
            for vlan, network in enumerate(self.random.sample(self.example.networks, 2), 201)
        ]
        self.example.vlans += [station.vlan for station in stations]
        self.add_uplink(stations[0], trunk={station.network.name: station.vlan for station in stations})

    def add_host_membership(self) -> None:
        bridge, network = self.choose_bridge(), self.random.choice(self.example.networks)
        membership = self.example.host_membership = HostMembership(self.bridge_hosts[bridge], network)
        self.declare_uplink("host", bridge, interface=membership.uplink_device, network=network.name)

    def add_nat(self) -> None:
        routers = [router for router in self.example.routers if self.chance(0.7)]
        if not routers:
            return
        outside = self.declare_network("wan", "site", ["198.51.100.0/24"])
        self.document["networks"]["wan"]["gateway"] = str(outside.gateways[0])
        site_router = self.add_station(outside, "external", self.choose_bridge(), namespace=SITE_ROUTER)
        self.add_uplink(site_router, network=outside.name)
        self.add_endpoint(outside, self.choose_bridge())
        for number, router in enumerate(routers):
            shared, floating = (outside.subnets[0][first + number] for first in (100, 110))
            endpoints = [s for s in self.example.members(router.networks[0]) if s.kind == "endpoint"]
            floating_target, forward_target = self.random.sample(endpoints, 2)
            ports = (("udp", CONTROL_PORT), ("udp", PROBE_PORTS[0]), ("tcp", PROBE_PORTS[1]))
            router.outside, router.outer_addresses = outside, [shared, floating]
            router.translations = [Translation(floating, floating_target)]
            router.translations += [Translation(shared, forward_target, *port) for port in ports]
            self.document["routers"][router.networks[0].tenant] |= {
                "outside": outside.name,
                "routes": [{"to": "default", "via": str(site_router.addresses[0])}],
                "nat": str(shared),
                "floating": {str(floating): interface_name(floating_target)},
                "forwards": [
                    {"protocol": protocol, "port": port, "to": interface_name(forward_target)}
                    for protocol, port in ports
                ],
            }

    def add_exits(self) -> None:
        """Connect routers to the outside. A host can route the tenants' common IPv6 subnets only once."""
        hosts_with_ipv6 = set()
        for router in self.example.routers:
            bridge = self.choose_bridge()
            host = self.bridge_hosts[bridge]
            if any(len(network.subnets) > 1 for network in router.networks):
                if host in hosts_with_ipv6:
                    continue
                hosts_with_ipv6.add(host)
            self.example.exits.append(router)
            keys = {"through_host": host if len(self.hosts) > 1 else True, "bridge": bridge}
            self.document["routers"][router.networks[0].tenant] |= keys

    def add_acl(self, station: Station) -> None:
        entries = []
        for direction in self.random.choice((["in"], ["out"], ["in", "out"])):
            station.rules.append(Rule(direction, "allow", "udp", CONTROL_PORT))
            entries.append(_acl_entry(station.rules[-1], None))
            for _ in range(self.random.randrange(3)):
                action = self.random.choice(("allow", "allow", "deny", "reject"))
                protocol = self.random.choice((None, "udp", "tcp", "icmp", "icmpv6"))
                port = self.random.choice((None, *PROBE_PORTS)) if protocol in {"udp", "tcp"} else None
                peer, subnets = self.choose_peer(station)
                station.rules.append(Rule(direction, action, protocol, port, subnets))
                entries.append(_acl_entry(station.rules[-1], peer))
        name = f"acl{len(self.document['acls'])}"
        self.document["acls"][name] = entries
        self.document["nodes"][station.namespace]["interfaces"][station.device]["acls"] = name

    def choose_peer(self, station: Station) -> tuple[Any, Any]:
        """Return the other side of a rule as the file spells it, and the subnets that this side means."""
        network = station.network
        neighbour = self.random.choice([s for s in self.example.members(network) if s.kind == "endpoint"])
        return self.random.choice(
            [
                (None, None),
                ({"network": network.name}, tuple(network.subnets)),
                ({"interface": interface_name(neighbour)}, tuple(map(ip_network, neighbour.addresses))),
            ]
        )

    def may_send(self, station: Station) -> bool:
        """Return False for a station in the host's network, whose packets the host may forward anywhere."""
        membership = self.example.host_membership
        networks = [other.network for other in self.example.sharing_device(station)]
        return membership is None or membership.network not in networks

    def choose_senders(self) -> None:
        """Choose one sender for each way in which a station can be attached."""
        groups: dict[object, list[Station]] = {}
        for station in self.example.stations:
            if self.may_send(station):
                is_site_router = station.namespace == SITE_ROUTER
                attachment = station.kind, station.has_port_security, bool(station.rules), is_site_router
                groups.setdefault(attachment, []).append(station)
        self.example.senders = [self.random.choice(stations) for stations in groups.values()]


def interface_name(station: Station) -> str:
    return f"{station.namespace}:{station.device}"


def _acl_entry(rule: Rule, peer: Any) -> dict[str, Any]:
    entry = {"direction": rule.direction, "action": rule.action, "protocol": rule.protocol}
    entry |= {"ports": rule.port, "from" if rule.direction == "in" else "to": peer}
    return {key: value for key, value in entry.items() if value is not None}
