"""Read from a random topology who has which address, without the help of the product."""

from collections.abc import Iterator
from ipaddress import ip_address, ip_interface, ip_network
from typing import NamedTuple

from tests.support.differential import addresses
from tests.support.differential.draft import Document, list_interfaces

INTERNET = "isp"
OFFICE = "desk"
SECOND_NETWORK = "vpn"
OUTSIDE = (INTERNET, OFFICE, SECOND_NETWORK)
"""The namespaces around the topology."""

_WAN = addresses.WANS[0].ipv4
_INTERNET_ADDRESSES = (*addresses.CLIENTS, f"{_WAN}.1", f"{_WAN}.77", addresses.LAN_NEIGHBOUR)
"""The distant clients, a next hop, a neighbour in an outside network, and one on a physical LAN."""


class Place(NamedTuple):
    """An address of a namespace."""

    namespace: str
    address: str

    @property
    def is_outside(self) -> bool:
        return self.namespace in OUTSIDE


class Entrance(NamedTuple):
    """An address at which a router accepts connections. `forward` is empty for a floating IP."""

    address: str
    router: str
    forward: Document

    def has_port(self, port: int) -> bool:
        first, _, last = str(self.forward.get("port", port)).partition("-")
        return int(first) <= port <= int(last or first)


def is_ipv6(address: str) -> bool:
    return ":" in address


def is_within(address: str, subnet: str) -> bool:
    return ip_address(address) in ip_network(subnet)


def list_places(document: Document) -> list[Place]:
    places = [Place(INTERNET, address) for address in _INTERNET_ADDRESSES]
    if "office" in document["networks"]:
        in_office = (addresses.OFFICE_NEIGHBOUR, addresses.OFFICE_PRINTER, addresses.BRANCH_CLIENT)
        places += (Place(OFFICE, address) for address in in_office)
    if any("through_host" in router for router in document["routers"].values()):
        places.append(Place(SECOND_NETWORK, addresses.SECOND_NEIGHBOUR))
    for name, interface in list_interfaces(document).items():
        places += (Place(name, text.partition("/")[0]) for text in interface["ip"])
        places += (Place(name, address) for address in list_owned_addresses(interface))
    return places


def list_owned_addresses(interface: Document) -> list[str]:
    """Return an address in each subnet behind an interface, and one in its own prefix if that is odd."""
    subnets = [ip_network(text) for text in interface.get("subnets", ())]
    for text in interface["ip"]:
        if text.endswith("/56") and int(ip_interface(text)) % 2:
            subnets.append(ip_network(text.replace("/56", "/64"), strict=False))
    return [str(subnet[5]) for subnet in subnets]


def is_primary(document: Document, place: Place) -> bool:
    """Check whether an address is outside, or is the first of its IP version on its interface."""
    if place.is_outside:
        return True
    own = (text.partition("/")[0] for text in _find_interface(document, place.namespace)["ip"])
    return place.address == next(one for one in own if is_ipv6(one) == is_ipv6(place.address))


def _find_interface(document: Document, namespace: str) -> Document:
    return document["nodes"][namespace]["interfaces"]["eth0"]


def find_network(document: Document, namespace: str) -> str:
    return _find_interface(document, namespace)["network"]


def find_router(document: Document, namespace: str) -> Document:
    """Return the router of an endpoint or of the office, or an empty one."""
    network = "office" if namespace == OFFICE else find_network(document, namespace)
    return next((router for router in document["routers"].values() if network in router["networks"]), {})


def find_bridge(document: Document, namespace: str) -> str:
    return _find_interface(document, namespace).get("bridge", document["nodes"][namespace]["bridge"])


def is_controlled(document: Document, namespace: str) -> bool:
    return "controller" in document["nodes"][find_bridge(document, namespace)]


def list_entrances(document: Document) -> Iterator[Entrance]:
    for name, router in document["routers"].items():
        for address in router["floating"]:
            yield Entrance(address, name, {})
        default = router.get("nat", addresses.HOST_ADDRESS).partition("/")[0]
        for forward in router.get("forwards", ()):
            yield Entrance(forward.get("address") or forward.get("host_address") or default, name, forward)


def list_nat_addresses(document: Document) -> list[str]:
    """Return the addresses at which a router may accept connections, even if it has no forward there."""
    found = [addresses.HOST_ADDRESS, *(entrance.address for entrance in list_entrances(document))]
    found += (router["nat"].partition("/")[0] for router in document["routers"].values() if "nat" in router)
    return list(dict.fromkeys(found))


def list_networks_before(document: Document, place: Place) -> list[str]:
    """Return the networks whose uplinks lead to an outside system."""
    transits = [f"{name}-transit" for name in document["routers"]]
    networks = {
        INTERNET: ["wan0", "wan1", "lan", *transits],
        OFFICE: ["office"] if "up-office" in document["nodes"] else [],
        SECOND_NETWORK: transits,
    }
    return networks.get(place.namespace, [])
