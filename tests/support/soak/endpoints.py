"""Compares the interfaces that the API lists with the documents, the namespaces and the VMs."""

import ipaddress
import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from tests.support.soak.documents import MAIN, VMS, assigned_addresses, interfaces
from tests.support.soak.hosts import SHUT_OFF, Host
from tests.support.soak.site import Site

_SERVICE_NAMESPACE = re.compile(r"[0-9a-f]{6}$")
"""The namespaces of DHCP services and of health checks end in a hash."""


@dataclass(frozen=True, eq=False)
class Endpoint:
    """An interface. The API gives its place and its addresses, and the document gives its policy."""

    document: dict
    name: str
    node: str
    host: str
    network: str
    mac: str
    addresses: Sequence[str]
    status: str
    policy: dict
    vm: str | None
    tap: str
    """The TAP device of a VM that is not shut off."""

    def __str__(self) -> str:
        return f"{self.name} on {self.host}"

    @property
    def ip(self) -> str | None:
        return next((address.partition("/")[0] for address in self.addresses if "." in address), None)

    def is_called(self, reference: str) -> bool:
        return reference in (self.name, f"pool/{self.vm}")


def read_endpoints(site: Site, host: Host, query: str = "") -> list[Endpoint]:
    """Return the interfaces of the topologies that existed at the last check of the history."""
    documents, vm_by_mac = site.documents, {mac: name for name, mac in VMS.items()}
    taps = {(domain.name, domain.host): domain.tap for domain in site.domains()}
    endpoints = []
    for row in host.get(f"/interfaces{query}") or ():
        assert row["topology"] in documents, f"the API lists an interface of a destroyed topology: {row}"
        document, vm = documents[row["topology"]], vm_by_mac.get(row["mac"])
        portgroup = document["networks"].get("pool", {}).get("portgroups", {}).get("default", {})
        endpoints.append(
            Endpoint(
                document=document,
                **{key: row[key] for key in ("name", "node", "host", "network", "mac", "addresses")},
                status=f"{row['status']} {row['reason']}".strip(),
                policy=interfaces(document).get(row["name"], portgroup),
                vm=vm,
                tap=taps.get((vm, row["host"]), ""),
            )
        )
    return endpoints


def misplaced(site: Site, endpoints: Sequence[Endpoint]) -> Iterator[str]:
    """Describe the namespaces and the VMs that are missing, superfluous or on the wrong host."""
    namespaces = {(end.document["name"], end.node): end.host for end in endpoints if not end.vm}
    for topology, document in site.documents.items():
        for name in (name for name, node in document["nodes"].items() if node["kind"] == "namespace"):
            host, possible = namespaces.get((topology, name)), site.places.possible_hosts(topology, name)
            if host not in possible:
                yield f"the namespace {name} is on {host} instead of {sorted(possible)}"
    for host in site.hosts.values():
        found = {path.name for path in host.path("/run/netns").iterdir()}
        found = {name for name in found if not _SERVICE_NAMESPACE.search(name)}
        listed = {name for (_, name), place in namespaces.items() if place == host.name}
        if found != listed:
            yield f"{host.name} has the namespaces {sorted(found)} instead of {sorted(listed)}"
    for domain in site.domains():
        if domain.state != SHUT_OFF and domain.host in site.documents.get(MAIN, {}).get("hosts", ()):
            places = [(end.host, end.status) for end in endpoints if end.vm == domain.name]
            if places != [(domain.host, "in-sync")]:
                yield f"{domain.name} is {domain.state} on {domain.host}, but its interface is {places}"
    for end in endpoints:
        for vm, (address,) in assigned_addresses(end.document).items():
            if end.network == "pool" and (end.vm == vm) != (end.ip == address):
                yield f"{end} has the address {end.ip}, although {address} is assigned to {vm}"


def check_addresses(site: Site, endpoints: Sequence[Endpoint]) -> None:
    """Check that each address has one owner in its subnet, and that the VMs have kept their addresses."""
    owners = Counter((end.document["name"], end.network, one) for end in endpoints for one in end.addresses)
    shared = [address for address, count in owners.items() if count > 1]
    assert not shared, f"several interfaces have the same address: {shared}"
    for end in endpoints:
        subnets = end.document["networks"][end.network].get("subnets", ())
        for address in end.addresses:
            subnet = str(ipaddress.ip_interface(address).network)
            assert subnet in subnets, f"{end} has the address {address}, which is outside its network"
    generation = site.histories[MAIN].generation
    addresses = {end.vm: (end.ip, generation) for end in endpoints if end.vm and end.ip}
    for vm in addresses.keys() & site.vm_addresses.keys():
        (old, since), (new, _) = site.vm_addresses[vm], addresses[vm]
        documents = [site.histories[MAIN].documents[number] for number in range(since, generation + 1)]
        # A VM also returns to an address that a document has taken from it and a later one gives back.
        conditions = {
            (_address_conditions(document, vm, old), _address_conditions(document, vm, new))
            for document in documents
        }
        if len(conditions) == 1:
            assert new == old, f"the address of {vm} has changed from {old} to {new} since generation {since}"
    site.vm_addresses = addresses


def _address_conditions(document: dict | None, vm: str, address: str) -> tuple | None:
    """Return the parts of a document whose change may give a VM another address."""
    if document is None:
        return None
    is_declared, is_address_fixed = f"d-{vm}" in document["nodes"], f'"{address}/24"' in json.dumps(document)
    assignees = tuple(name for name, assigned in assigned_addresses(document).items() if address in assigned)
    subnet = document["networks"]["pool"]["subnets"][0]
    return subnet, tuple(document["hosts"]), is_declared, is_address_fixed, assignees
