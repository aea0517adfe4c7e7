"""Expand `auto` in a network's `subnets` into a unique local /48, and give that subnet its gateway."""

import hashlib
from contextlib import suppress
from ipaddress import IPv6Address, IPv6Network
from typing import Final

from vswitchctl.topology.editing.matching import as_list
from vswitchctl.topology.loading.empty_values import is_empty
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList
from vswitchctl.topology.short_forms.expansion import Expansion, copy_of

AUTO: Final = "auto"


def automatic_subnet(topology: str, network: str) -> IPv6Network:
    """Return fd00::/8 with a global ID of 40 bits (RFC 4193 section 3.2), which is a hash of the names.

    Unlike a random ID, it needs no storage, and every host and every reading of the file agree on it.
    """
    global_id = hashlib.blake2b(f"{topology}/{network}".encode(), digest_size=5).digest()
    return IPv6Network((b"\xfd" + global_id + bytes(10), 48))


def expand_automatic_subnets(expansion: Expansion) -> None:
    for name, network in expansion.entries("networks"):
        if not any(map(_is_auto, as_list(network.get("subnets")))):
            continue
        subnet = automatic_subnet(str(expansion.data.get("name")), name)
        expanded = copy_of(network)
        _replace_auto(expanded, "subnets", str(subnet))
        if any(map(_is_auto, as_list(network.get("gateway")))):
            _replace_auto(expanded, "gateway", str(subnet[1]))
        elif _is_routed(expansion, name, network) and not _has_gateway_in(network, subnet):
            place = network.places["subnets"]
            gateways = _copy_as_list(network, "gateway") if "gateway" in network else MarkedList(place)
            gateways.put(str(subnet[1]), place)
            expanded.put("gateway", gateways, gateways.place)
        expansion.replace("networks", name, expanded)


def _is_auto(value: object) -> bool:
    return isinstance(value, str) and value.strip().lower() == AUTO


def _copy_as_list(network: MarkedDict, key: str) -> MarkedList:
    written = network[key]
    copy = MarkedList(network.places[key])
    if isinstance(written, MarkedList):
        copy.extend(written)
        copy.places.extend(written.places)
    elif not is_empty(written):
        copy.put(written, network.places[key])
    return copy


def _replace_auto(network: MarkedDict, key: str, value: str) -> None:
    values = _copy_as_list(network, key)
    values[:] = [value if _is_auto(written) else written for written in values]
    network.put(key, values, values.place)


def _is_routed(expansion: Expansion, name: str, network: MarkedDict) -> bool:
    routers = (router for _, router in expansion.entries("routers"))
    is_listed = any(name in as_list(router.get("networks")) for router in routers)
    return is_listed or not is_empty(network.get("gateway"))


def _has_gateway_in(network: MarkedDict, subnet: IPv6Network) -> bool:
    for text in as_list(network.get("gateway")):
        with suppress(ValueError):  # Validation reports a malformed address.
            if IPv6Address(str(text)) in subnet:
                return True
    return False
