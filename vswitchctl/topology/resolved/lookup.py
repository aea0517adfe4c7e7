"""Find the endpoints that a user names. Every command and route uses this one lookup.

The first of these forms that fits anything decides. Each may have the prefix 'TOPOLOGY/'.

1. A node or one of its interfaces: 'web1' or 'web1:eth0'.
2. A VM as libvirt knows it: 'NETWORK/DOMAIN', 'NETWORK/DOMAIN:MAC' or 'DOMAIN'.
3. An IP address, with or without its prefix length. An interface has it, or else owns a subnet with it, or
   else lists it under `allowed`.
4. A MAC address.

Only its own host knows a TAP device, so the API first replaces that name (see `api/tap_devices.py`). To limit
a lookup and its suggestions to one tenant, pass only that tenant's part of each topology.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_interface
from typing import Final, NamedTuple

from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.document.nodes import Vm
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.document.vlan_interfaces import tag_of
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.topology.queries.owned_subnets import find_owners
from vswitchctl.topology.queries.vm_references import named_ends, parse_reference
from vswitchctl.topology.resolved.endpoints import End, list_endpoints, resolve_end
from vswitchctl.topology.similar_names import list_some, suggest_name

_MAC: Final = re.compile(r"[0-9a-f]{2}([:-][0-9a-f]{2}){5}")


class Match(NamedTuple):
    """An interface, as 'node:interface', with its topology."""

    stored: Stored
    end: str

    @property
    def resolved(self) -> End:
        return resolve_end(self.stored.topology, self.end)

    @property
    def full_name(self) -> str:
        return f"{self.stored.topology.name}/{self.end}"

    @property
    def full_node_name(self) -> str:
        return f"{self.stored.topology.name}/{self.resolved.node_name}"


def parse_address(text: str) -> str:
    """Return an IP address in its usual spelling and without a prefix length, or '' for any other text."""
    with suppress(ValueError):
        return str(ip_interface(text).ip)
    return ""


def parse_mac(text: str) -> str:
    return text.lower().replace("-", ":") if _MAC.fullmatch(text.lower()) else ""


def _by_node(topology: Topology, text: str) -> Iterator[str]:
    """Also yield the NICs of a VM that only carry VLAN interfaces."""
    name, wanted = split_end(text)
    node = topology.nodes.get(name)
    devices = dict.fromkeys(getattr(node, "interfaces", ()))
    if isinstance(node, Vm):
        devices = dict.fromkeys(node.nics) | devices
        wanted = wanted.lower()
    for device in devices:
        if text == name or wanted == device:
            yield f"{name}:{device}"


def _by_network_and_domain(topology: Topology, text: str) -> Iterable[str]:
    return named_ends(topology, text) if parse_reference(text) else ()


def _by_domain(topology: Topology, text: str) -> Iterator[str]:
    for network in topology.networks if "/" not in text else ():
        yield from named_ends(topology, f"{network}/{text}")


def _by_address(topology: Topology, text: str) -> Iterator[str]:
    address = parse_address(text)
    for endpoint in list_endpoints(topology) if address else ():
        if address in endpoint.interface.bare_ips:
            yield endpoint.name


def _by_owned_subnet(topology: Topology, text: str) -> Iterable[str]:
    address = parse_address(text)
    return find_owners(topology, address).values() if address else ()


def _by_allowed_address(topology: Topology, text: str) -> Iterator[str]:
    address = parse_address(text)
    for endpoint in list_endpoints(topology) if address else ():
        allowed = (ip_interface(pair.ip) for pair in endpoint.interface.allowed if pair.ip)
        if ip_interface(address) in allowed:
            yield endpoint.name


def _by_mac(topology: Topology, text: str) -> Iterable[str]:
    mac = parse_mac(text)
    found = [endpoint for endpoint in list_endpoints(topology) if endpoint.mac == mac] if mac else []
    # VLAN interfaces share the address of their NIC.
    untagged = [endpoint for endpoint in found if not tag_of(endpoint.device)]
    return [endpoint.name for endpoint in untagged or found]


type _Form = Callable[[Topology, str], Iterable[str]]

_NAMES: Final[tuple[_Form, ...]] = (_by_node, _by_network_and_domain, _by_domain)
_ADDRESSES: Final[tuple[_Form, ...]] = (_by_address, _by_owned_subnet, _by_allowed_address, _by_mac)


def _match(intent: Intent, text: str, forms: Iterable[_Form]) -> list[Match]:
    prefix, _, rest = text.partition("/")
    for form in forms:
        if rest and prefix in intent:
            stored = intent[prefix]
            if matches := [Match(stored, end) for end in form(stored.topology, rest)]:
                return matches
        if matches := [Match(one, end) for one in intent.values() for end in form(one.topology, text)]:
            return matches
    return []


def match_endpoints(intent: Intent, text: str, *, with_nics: bool = False) -> list[Match]:
    """Return the interfaces that a text names, if any. Raise UserError for an address of several nodes.

    `with_nics` adds the NICs of VMs that only carry VLAN interfaces, and are in no network themselves.
    """
    matches = _match(intent, text, _NAMES)
    if matches:
        return [match for match in matches if with_nics or match.stored.topology.interface(match.end)]
    matches = _match(intent, text, _ADDRESSES)
    if len({match.full_node_name for match in matches}) > 1:
        raise ambiguous_endpoint(text, matches)
    return matches


def match_in(topology: Topology, text: str) -> list[str]:
    """Do the same as `match_endpoints` for one topology."""
    return [match.end for match in match_endpoints(intent_of(topology), text)]


def match_addresses(intent: Intent, text: str) -> list[Match]:
    """Return all interfaces that have an address, for a caller that can choose between them."""
    return _match(intent, text, _ADDRESSES)


def find_endpoints(intent: Intent, text: str, *, with_nics: bool = False) -> list[Match]:
    """Do the same as `match_endpoints`, but raise NotFound if nothing fits."""
    matches = match_endpoints(intent, text, with_nics=with_nics)
    if not matches:
        raise unknown_endpoint(intent, text)
    return matches


def find_endpoint(intent: Intent, text: str) -> Match:
    """Return the only interface that a text names. Raises NotFound and UserError."""
    return require_one(text, find_endpoints(intent, text))


def require_one(text: str, matches: list[Match]) -> Match:
    if len(matches) > 1:
        raise ambiguous_endpoint(text, matches)
    return matches[0]


def named_nodes(intent: Intent, text: str) -> list[tuple[Stored, str]]:
    """Return the nodes that a text names, which need not have interfaces. An IP address names no node."""
    prefix, _, rest = text.partition("/")
    searched, name = ([intent[prefix]], rest) if rest and prefix in intent else (intent.values(), text)
    node = split_end(name).node
    nodes = [(stored, node) for stored in searched if node in stored.topology.nodes]
    matches = [] if nodes else _match(intent, text, (*_NAMES, _by_mac))
    return nodes or [(match.stored, match.resolved.node_name) for match in matches]


def intent_of(*topologies: Topology) -> Intent:
    return {topology.name: Stored(topology, 0, {}) for topology in topologies}


def ambiguous_endpoint(text: str, matches: Iterable[Match]) -> UserError:
    names = list_some([match.full_name for match in matches])
    return UserError(f"'{text}' is ambiguous", f"give one of these endpoints: {names}")


def unknown_endpoint(intent: Intent, text: str, others: Collection[str] = ()) -> NotFound:
    """Return the error for a text that names nothing. `others` has further names that the caller takes."""
    prefix, _, rest = text.partition("/")
    name = rest if rest and prefix in intent else text
    if parse_address(name) or parse_mac(name):
        remedy = "to list the addresses, run: vswitchctl show interfaces"
        return NotFound(f"no endpoint has the address {text}", remedy)
    names = set(others)
    for stored in intent.values():
        names.update(_list_names_like(stored.topology, name))
    remedy = suggest_name(name, sorted(names), "choose from")
    return NotFound(
        f"endpoint '{text}' does not exist",
        remedy or "to list the endpoints, run: vswitchctl show interfaces",
    )


def _list_names_like(topology: Topology, text: str) -> Iterator[str]:
    """Yield the name of each endpoint in the form that the user has tried."""
    vm = parse_reference(text)
    for endpoint in list_endpoints(topology):
        if vm and vm.network in topology.networks and endpoint.domain:
            yield f"{endpoint.interface.network}/{endpoint.domain}"
        else:
            yield endpoint.name if ":" in text else endpoint.node_name
