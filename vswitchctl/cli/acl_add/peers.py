"""Find out what the value of `acl add --from` or `--to` names."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from vswitchctl.cli.common.client import Client
from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.state.joined_nics import libvirt_names
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.vms import VmView
from vswitchctl.topology.queries.vm_references import parse_reference
from vswitchctl.topology.similar_names import suggest_name

KINDS: Final = ("network", "group", "portgroup", "interface", "cidr", "dns")

_ADDRESS: Final = re.compile(r"([0-9]+(\.[0-9]+){3}|[0-9A-Fa-f]*(:[0-9A-Fa-f.]*){2,})(/[0-9]+)?")


def find_peer(client: Client, topology: Topology, text: str) -> dict[str, object]:
    """Return the peer as a topology file has it. Raise UserError if the name is unknown or ambiguous."""
    kind, _, name = text.rpartition("=")
    if kind and kind not in KINDS:
        raise UserError(f"'{kind}' is not a kind of peer", f"use one of these kinds: {', '.join(KINDS)}")
    if text == "any":
        return {}
    if kind == "dns":
        return {"dns": name.split(",")}
    if kind == "cidr" or _ADDRESS.fullmatch(text):
        return {"cidr": name}
    reference = parse_reference(name)
    if kind == "interface" and reference is not None and reference.network in topology.networks:
        return {"interface": name}  # A rule may name a VM that does not exist yet.
    known = [entry for entry in _list_peers(client, topology) if kind in ("", entry[1])]
    matches = sorted({(found_kind, value) for word, found_kind, value in known if name in (word, value)})
    if not matches:
        raise NotFound(
            f"topology '{topology.name}' has no {kind or 'network, group, port group or endpoint'} '{name}'",
            suggest_name(name, sorted({word for word, _, _ in known}), "choose from")
            or "give an IP address or a subnet",
        )
    if len(matches) > 1:
        choices = " or ".join(f"{found_kind}={value}" for found_kind, value in matches)
        raise UserError(f"the name '{name}' is ambiguous", f"write {choices}")
    return dict(matches)


def _list_peers(client: Client, topology: Topology) -> Iterator[tuple[str, str, str]]:
    """Yield the short name, the kind and the full name of each peer that a rule can name."""
    for name, network in topology.networks.items():
        yield name, "network", name
        yield from ((group, "portgroup", f"{name}/{group}") for group in network.portgroups)
    yield from ((name, "group", name) for name in topology.groups)
    declared = topology.endpoints()
    yield from ((split_end(end).node, "interface", end) for end in declared)
    if libvirt_names(topology):
        with client.tolerating_missing_hosts():
            vms = client.list("/vms", VmView, topology=topology.name)
        for vm in vms:
            for nic in vm.nics:
                has_joined = nic.entity and Section.INTERFACES.name_of(nic.entity) not in declared
                if has_joined and nic.topology == topology.name and nic.network in topology.networks:
                    yield vm.domain, "interface", f"{nic.network}/{vm.domain}"
