"""The site of the `everything` benchmark, whose shape a seed chooses.

Every site has the tenant t1 with the namespaces t1-1 and t1-2, the network and the router t1, the ACL t1-a1,
the group and the QoS profile t1, the VPN client t1-vpn1, and the linked bridges s1 and s2. The tasks can
therefore name them.
"""

from base64 import b64encode
from collections.abc import Iterator
from hashlib import sha256
from random import Random
from typing import Any, NamedTuple

NAME = "site"
UPLINK = "wan0"
NEXT_HOP = "198.18.0.1"
ENDPOINTS_PER_VPN_CLIENT = 4

Document = dict[str, Any]


class Shape(NamedTuple):
    """`endpoints` and `acls` are the numbers for each tenant. A tenant's endpoints use two bridges.

    With `has_unlike_tenants`, every third tenant has VPN clients, and every other one has IPv6 prefixes.
    """

    tenants: int
    endpoints: int
    acls: int
    bridges: int
    wiring: str
    grows_by: str
    has_own_ports: bool
    has_dhcp: bool
    has_ipv6: bool
    has_assertions: bool
    has_unlike_tenants: bool = True

    @classmethod
    def of(cls, seed: int) -> Shape:
        random = Random(seed)  # noqa: S311  # The shape must be repeatable.
        tenants = random.randint(4, 6)
        return cls(
            tenants=tenants,
            endpoints=round(50 / tenants),
            acls=random.randint(2, 4),
            bridges=random.randint(4, 8),
            wiring=random.choice(("ring", "tree", "grid")),
            grows_by=random.choice(("tenants", "endpoints")),
            has_own_ports=random.random() < 0.5,
            has_dhcp=random.random() < 0.5,
            has_ipv6=random.random() < 0.5,
            has_assertions=random.random() < 0.5,
        )

    def has_vpn(self, tenant: int) -> bool:
        return self.has_unlike_tenants and tenant % 3 == 1

    def has_prefixes(self, tenant: int) -> bool:
        return self.has_unlike_tenants and tenant % 2 == 0

    def times(self, factor: int) -> Shape:
        """Return the shape with `factor` times the endpoints.

        More tenants on more bridges would square the flows, because a bridge carries most networks.
        """
        if self.grows_by == "tenants":
            return self._replace(tenants=self.tenants * factor)
        return self._replace(endpoints=self.endpoints * factor, bridges=self.bridges * factor)


def build_site(shape: Shape, first_port: int = 8000) -> Document:
    """Return the topology. Another `first_port` changes one rule of each ACL."""
    site: Document = {
        "name": NAME,
        "tenants": {"outer": {}},
        "networks": {"wan": {"tenant": "outer", "subnets": "198.18.0.0/16", "gateway": "198.18.0.2"}},
        "routers": {},
        "acls": {},
        "groups": {},
        "qos": {},
        "nodes": {f"s{number}": {"kind": "bridge"} for number in range(1, shape.bridges + 1)},
        "links": [{"ends": [f"s{a}", f"s{b}"], "attributes": {"km": a + b}} for a, b in _list_links(shape)],
    }
    site["links"][0]["kind"] = "veth"  # This link joins s1 and s2, and only a veth pair can fail silently.
    site["nodes"]["up"] = {"kind": "uplink", "interface": UPLINK, "network": "wan", "bridge": "s1"}
    for number in range(1, shape.tenants + 1):
        _add_tenant(site, shape, number, first_port)
    if shape.has_assertions:
        site["expect"] = {"never": list(_list_assertions(shape))}
    return site


def _list_assertions(shape: Shape) -> Iterator[Document]:
    yield {"from": "any", "to": "other_tenants", "except_public": True}
    for number in range(2, min(shape.tenants, 20) + 1):
        yield {"from": {"tenant": f"t{number}"}, "to": {"network": "t1"}, "protocol": "tcp", "ports": [22]}


def _list_links(shape: Shape) -> Iterator[tuple[int, int]]:
    """Yield the numbers of the linked bridges. The link between the first two always has a detour."""
    count = shape.bridges
    if shape.wiring == "ring":
        yield from ((number, number % count + 1) for number in range(1, count + 1))
    elif shape.wiring == "tree":
        yield from ((number // 2, number) for number in range(2, count + 1))
        yield 2, 3
    else:
        width = round(count**0.5)
        yield from ((number, number + 1) for number in range(1, count) if number % width)
        yield from ((number, number + width) for number in range(1, count - width + 1))


def _add_tenant(site: Document, shape: Shape, number: int, first_port: int) -> None:
    name = f"t{number}"
    site["tenants"][name] = {}
    network: Document = {"tenant": name, "subnets": [f"10.{number}.0.0/24"], "gateway": [f"10.{number}.0.1"]}
    has_prefixes = shape.has_prefixes(number)
    if shape.has_ipv6 or has_prefixes:
        network["subnets"].append(f"fd00:{number}::/{48 if has_prefixes else 64}")
        network["gateway"].append(f"fd00:{number}::1")
    if shape.has_dhcp or has_prefixes:
        network["dhcp"] = {}
    site["networks"][name] = network
    site["routers"][name] = {
        "tenant": name,
        "networks": [name],
        "outside": "wan",
        "nat": f"198.18.1.{number}",
        "routes": [{"to": "0.0.0.0/0", "via": NEXT_HOP}],
        "floating": {f"198.18.2.{number}": f"{name}-3"},
        "forwards": [{"port": 443, "to": f"{name}-4:443"}],
    }
    site["groups"][name] = {"members": [f"{name}-1:eth0", f"{name}-2:eth0"]}
    site["qos"][name] = {"max_rate": "1Gbit"}
    for acl in range(1, shape.acls + 1):
        port = first_port + acl + (10 * number if shape.has_own_ports else 0)
        site["acls"][f"{name}-a{acl}"] = list_rules(name, port)
    for endpoint in range(1, shape.endpoints + 1):
        site["nodes"][f"{name}-{endpoint}"] = build_endpoint(shape, number, endpoint)
    if shape.has_vpn(number):
        _add_vpn(site, shape, number)


def _add_vpn(site: Document, shape: Shape, tenant: int) -> None:
    name = f"t{tenant}"
    site["tenants"][name]["vpn"] = {"address": "vpn.example.org", "port": 51000 + tenant}
    for number in range(1, shape.endpoints // ENDPOINTS_PER_VPN_CLIENT + 1):
        client = f"{name}-vpn{number}"
        key = b64encode(sha256(client.encode()).digest()).decode()
        site["nodes"][client] = {
            "kind": "wireguard",
            "tenant": name,
            "network": name,
            "bridge": "s1",
            "key": key,
        }


def list_rules(tenant: str, port: int) -> list[Document]:
    allow_in = {"direction": "in", "action": "allow"}
    return [
        allow_in | {"protocol": "tcp", "ports": [443, port]},
        allow_in | {"protocol": "udp", "from": {"group": tenant}},
        allow_in | {"protocol": "icmp", "from": {"network": tenant}},
        {"direction": "out", "action": "allow"},
    ]


def build_endpoint(shape: Shape, tenant: int, number: int) -> Document:
    name = f"t{tenant}"
    addresses = [f"10.{tenant}.0.{number + 9}/24"]
    if shape.has_prefixes(tenant):
        addresses.append("auto")
    elif shape.has_ipv6:
        addresses.append(f"fd00:{tenant}::{number + 9}/64")
    interface: Document = {
        "network": name,
        "ip": addresses,
        "acls": f"{name}-a{(number - 1) % shape.acls + 1}",
    }
    if number == 3:
        interface["qos"] = name
    if number == 5:
        interface["audit"] = True
    if number % 8 == 7:
        interface["subnets"] = [f"10.{128 + tenant}.{number}.0/24"]
    bridge = (2 * (tenant - 1) + (number - 1) % 2) % shape.bridges + 1
    return {
        "kind": "namespace",
        "tenant": name,
        "bridge": f"s{bridge}",
        "interfaces": {"eth0": interface},
        "attributes": {"rack": bridge},
    }
