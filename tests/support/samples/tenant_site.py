"""Generate a site whose tenants share routers, NAT and next hops, and record what belongs to each of them."""

import re
from collections import defaultdict
from dataclasses import dataclass, field
from ipaddress import ip_address
from random import Random
from typing import Any

from vswitchctl.model.document.derived_macs import gateway_mac
from vswitchctl.topology.queries.dhcp import link_local_address

NAME = "site"
PROVIDER = "taupe"
TENANTS = ("amber", "beige", "coral", PROVIDER)
"""Amber's router also serves coral's network, and all routers reach the outside in taupe's network."""

BRIDGES = ("ts-left", "ts-right")

_WORD = re.compile(
    rf"{'|'.join(TENANTS)}|[a-z]q[0-9a-f]{{5}}|0x[0-9a-f]+|\d+(?:\.\d+){{3}}|(?:fd00|fe80):[0-9a-f:]+"
    r"|(?<![0-9a-f])(?:[0-9a-f]{2}:){5}[0-9a-f]{2}"
)


@dataclass
class Property:
    """The names and addresses of one tenant. `names` is keyed by the section of the file."""

    names: defaultdict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    addresses: list[str] = field(default_factory=list)
    macs: list[str] = field(default_factory=list)

    def words(self) -> set[str]:
        """Return everything as `find_words` would, with the numbers that stand for addresses in flows."""
        words = {name for names in self.names.values() for name in names}
        for mac in self.macs:
            words |= {mac, hex(int(mac.replace(":", ""), 16)), link_local_address(mac)}
        for address in self.addresses:
            words |= {address, hex(int(ip_address(address)))}
        return words


def find_words(text: str) -> set[str]:
    """Return all that looks like a generated name, an address or a hexadecimal number."""
    words = set(_WORD.findall(text.lower()))
    return {hex(int(word, 16)) if word.startswith("0x") else word for word in words}


class TenantSite:
    def __init__(self, seed: int) -> None:
        self._random = Random(seed)
        self.owned = {tenant: Property() for tenant in TENANTS}
        self.written: defaultdict[str, set[str]] = defaultdict(set)
        """The addresses of others in a tenant's own objects: next hops, and NAT addresses in its subnet."""
        self.nat_addresses: list[str] = []
        self.floating_ip_of: dict[str, str] = {}
        self.address_of: dict[str, str] = {}
        self.document: dict[str, Any] = defaultdict(dict, name=NAME, tenants=list(TENANTS))
        self.document["nodes"] = {bridge: {"kind": "bridge"} for bridge in BRIDGES}
        self.document["links"] = [{"ends": list(BRIDGES)}]
        self._subnets = dict[str, int]()
        networks = {tenant: self._add_network(tenant) for tenant in TENANTS}
        nodes = {tenant: [self._add_node(tenant, networks[tenant]) for _ in range(2)] for tenant in TENANTS}
        apart = self._add_network("amber")
        self._add_node("amber", apart)
        self.document["routers"][self._name("amber", "routers")] = {"tenant": "amber", "networks": [apart]}
        self._add_router("amber", [networks["amber"], networks["coral"]], nodes, guest="coral")
        self._add_router("beige", [networks["beige"]], nodes, guest="beige")

    def secrets_from(self, tenant: str) -> set[str]:
        """Return the words for all that belongs only to the other tenants."""
        secrets = set[str]()
        for other in set(TENANTS) - {tenant}:
            secrets |= {other, *self.owned[other].words()}
        return secrets - Property(addresses=list(self.written[tenant])).words()

    def _name(self, tenant: str, section: str) -> str:
        name = f"{section[0]}q{self._random.randrange(16**5):05x}"
        self.owned[tenant].names[section].append(name)
        return name

    def _addresses(self, tenant: str, network: str, host: int) -> tuple[str, str]:
        number = self._subnets[network]
        addresses = f"10.{number}.0.{host}", f"fd00:{number}::{host}"
        self.owned[tenant].addresses += addresses
        return addresses

    def _add_network(self, tenant: str) -> str:
        name = self._name(tenant, "networks")
        self._subnets[name] = 100 + 20 * len(self._subnets) + self._random.randrange(1, 20)
        number = self._subnets[name]
        self.document["networks"][name] = {
            "tenant": tenant,
            "subnets": [f"10.{number}.0.0/24", f"fd00:{number}::/64"],
            "gateway": list(self._addresses(tenant, name, 1)),
        }
        if tenant != PROVIDER:
            self.document["networks"][name]["dhcp"] = {"resolvers": []}
        self.owned[tenant].addresses += [f"10.{number}.0.0", f"fd00:{number}::"]
        self.owned[tenant].macs.append(gateway_mac(NAME, name))
        return name

    def _add_node(self, tenant: str, network: str) -> str:
        name = self._name(tenant, "nodes")
        ipv4, ipv6 = self._addresses(tenant, network, 10 + len(self.address_of))
        self.address_of[name] = ipv4
        mac = f"02:{self._random.randbytes(5).hex(':')}"
        self.owned[tenant].macs.append(mac)
        interface = {"network": network, "ip": [f"{ipv4}/24", f"{ipv6}/64"], "mac": mac}
        if len(self.owned[tenant].names["nodes"]) == 1:
            interface |= self._add_policy(tenant, name)
        self.document["nodes"][name] = {
            "kind": "namespace",
            "tenant": tenant,
            "bridge": self._random.choice(BRIDGES),
            "interfaces": {"eth0": interface},
        }
        return name

    def _add_policy(self, tenant: str, node: str) -> dict[str, str]:
        acl, group, qos = (self._name(tenant, section) for section in ("acls", "groups", "qos"))
        self.document["groups"][group] = {"members": [f"{node}:eth0"]}
        self.document["qos"][qos] = {"max_rate": "100mbit"}
        self.document["acls"][acl] = [
            {"direction": "in", "action": "allow", "from": {"group": group}},
            {"direction": "in", "action": "allow", "protocol": "tcp", "ports": 80},
            {"direction": "out", "action": "reject", "protocol": "tcp", "ports": 22},
            {"direction": "out", "action": "allow", "log": True},
        ]
        return {"acls": acl, "qos": qos}

    def _add_router(self, tenant: str, networks: list[str], nodes: dict[str, list[str]], guest: str) -> None:
        """Add a router that also translates for an endpoint of the tenant `guest`."""
        (outside,) = self.owned[PROVIDER].names["networks"]
        prefix = f"10.{self._subnets[outside]}.0.{10 + TENANTS.index(tenant)}"
        nat, own_floating, guest_floating = (f"{prefix}{digit}" for digit in range(3))
        self.owned[tenant].addresses += [nat, own_floating]
        self.owned[guest].addresses.append(guest_floating)
        self.nat_addresses += [nat, own_floating, guest_floating]
        self.written[PROVIDER].update(self.nat_addresses)
        floating = {own_floating: nodes[tenant][0], guest_floating: nodes[guest][1]}
        self.floating_ip_of |= {node: address for address, node in floating.items()}
        next_hop = self._random.choice(nodes[PROVIDER])
        ipv4, ipv6 = (
            text.split("/")[0] for text in self.document["nodes"][next_hop]["interfaces"]["eth0"]["ip"]
        )
        self.written[tenant] |= {ipv4, ipv6}
        self.document["routers"][self._name(tenant, "routers")] = {
            "tenant": tenant,
            "networks": networks,
            "connects": sorted({guest} - {tenant}),
            "outside": outside,
            "nat": nat,
            "floating": floating,
            "forwards": [{"port": 80, "to": nodes[tenant][1]}, {"port": 81, "to": nodes[guest][0]}],
            "routes": [{"to": "0.0.0.0/0", "via": ipv4}, {"to": "::/0", "via": ipv6}],
        }
