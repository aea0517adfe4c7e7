"""A topology file that is being edited, with the steps that several edits share."""

from collections.abc import Sequence
from dataclasses import dataclass
from random import Random
from typing import Any

from tests.support.differential.addresses import TAGGED, THROUGH_HOST, WANS, Outer

Document = dict[str, Any]


def list_interfaces(document: Document) -> dict[str, Document]:
    """Return the only interface of each endpoint, by the endpoint's name."""
    nodes = document["nodes"].items()
    return {name: node["interfaces"]["eth0"] for name, node in nodes if node["kind"] == "namespace"}


def find_outer(router: Document) -> Outer:
    return next((wan for wan in WANS if wan.name == router.get("outside")), THROUGH_HOST)


def toggle(settings: Document, key: str, value: object) -> None:
    if settings.pop(key, None) is None:
        settings[key] = value


@dataclass
class Draft:
    """An edit may leave the document invalid, because the generator then takes the edit back."""

    document: Document
    random: Random
    protocol: str

    def list_bridges(self) -> list[str]:
        nodes = self.document["nodes"].items()
        return [name for name, node in nodes if node["kind"] == "bridge" and "controller" not in node]

    def choose_bridge(self) -> str:
        return self.random.choice(self.list_bridges())

    def choose_interface(self, networks: Sequence[str] = ()) -> tuple[str, Document]:
        interfaces = list_interfaces(self.document).items()
        chosen = [(name, one) for name, one in interfaces if one["network"] in networks]
        return self.random.choice(chosen or list(interfaces))

    def choose_router(self) -> tuple[int, Document]:
        """Return a router with its number, from which its addresses are derived."""
        name = self.random.choice(list(self.document["routers"]))
        return int(name[1:]), self.document["routers"][name]

    def choose_routed_network(self) -> str:
        _, router = self.choose_router()
        return self.random.choice(router["networks"])

    def make_addresses(self, network: str, host: int) -> list[str]:
        subnets = self.document["networks"][network]["subnets"]
        # In a divided subnet, the number of the host also selects its /64.
        own = (subnet.replace("00::0/56", f"{host}::0/56") for subnet in subnets)
        return [subnet.replace("0/", f"{host}/") for subnet in own]

    def add_routed_network(self, router: Document, name: str, tenant: str, subnets: list[str]) -> None:
        router["networks"].append(name)
        gateways = [subnet.partition("0/")[0] + "1" for subnet in subnets]
        self.document["networks"][name] = {"tenant": tenant, "subnets": subnets, "gateway": gateways}

    def add_endpoint(self, name: str, network: str, host: int, bridge: str) -> Document:
        interface = {"network": network, "ip": self.make_addresses(network, host), "acls": []}
        node = {
            "kind": "namespace",
            "tenant": self.document["networks"][network]["tenant"],
            "bridge": bridge,
            "interfaces": {"eth0": interface},
        }
        self.document["nodes"][name] = node
        return node

    def add_uplink(self, network: str, bridge: str) -> None:
        uplink = {"kind": "uplink", "bridge": bridge, "interface": f"to-{network}"}
        uplink |= {"trunk": {network: TAGGED[network]}} if network in TAGGED else {"network": network}
        self.document["nodes"].setdefault(f"up-{network}", uplink)

    def lead_out(self, number: int, router: Document, outer: Outer) -> None:
        """Give a router its way to the outside."""
        if outer is THROUGH_HOST:
            router["through_host"] = True
            router["bridge"] = "br0"
            return
        self.document["networks"][outer.name] = {
            "tenant": "site",
            "subnets": [f"{outer.ipv4}.0/24", f"{outer.ipv6}::/64"],
            "gateway": [f"{outer.ipv4}.2", f"{outer.ipv6}::2"],
        }
        self.add_uplink(outer.name, "br0")
        router["outside"] = outer.name
        router["nat"] = f"{outer.ipv4}.{10 + number}"
        router["routes"].append({"to": "0.0.0.0/0", "via": f"{outer.ipv4}.1"})
        if self.has_ipv6(router):
            router["routes"].append({"to": "::/0", "via": f"{outer.ipv6}::1"})

    def has_ipv6(self, router: Document) -> bool:
        return any(len(self.document["networks"][name]["subnets"]) > 1 for name in router["networks"])
