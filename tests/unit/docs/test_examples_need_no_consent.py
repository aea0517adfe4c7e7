"""No template, example or tutorial needs consent, and neither does an ordinary addition to one.

Each network for VMs has a running VM on every host. What a real LAN or the host's routes say is left to the
tests that apply these files.
"""

from collections.abc import Iterator
from copy import deepcopy
from ipaddress import IPv4Address, ip_network
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from tests.support.documents import MANUAL
from tests.support.manual_examples import examples
from tests.support.paths import TOPOLOGIES
from tests.support.samples.prepared import basis_of, prepared
from vswitchctl.changes.declared.addresses import renumbered_joined_nics
from vswitchctl.changes.plan import Planner
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.host_network import HostNetwork
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.starter.proposal import propose
from vswitchctl.starter.request import Request, Template
from vswitchctl.starter.templates import render
from vswitchctl.topology.formats.networkx_io import dump_yaml
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load, load_text

Data = dict[str, Any]


def parse(text: str) -> Topology:
    return load_text(text, "yaml").require()


def list_files() -> Iterator[Any]:
    outside = {"interface": "eth9", "outside_address": IPv4Address("203.0.113.10"), "outside_prefix": 24}
    for template in Template:
        for options in ({}, outside):
            text = render(propose(Request(template, **options), HostNetwork(), "hv1", {}), with_schema=False)
            yield pytest.param(lambda text=text: parse(text), id=f"init {template} {len(options)}")
    for path in sorted(path for path in TOPOLOGIES.iterdir() if path.is_file()):
        yield pytest.param(lambda path=path: load(path, run_python=True).require(), id=path.name)
    for page in MANUAL:
        for example in examples(page):
            if "/tutorials/" in page and "name" in example.data:
                yield pytest.param(lambda text=example.text: parse(text), id=f"{page}:{example.place.number}")


def request(topology: Topology) -> DocumentRequest:
    return DocumentRequest(TopologyDocument(topology=topology))


def with_vms(topology: Topology) -> Stored:
    stored = prepared(request(topology), receiver="hv1")
    nics: list[JoinedNic] = []
    for network in (name for name, settings in topology.networks.items() if settings.libvirt):
        for host in sorted(stored.hosts):
            number = len(nics) + 1
            vm = f"uuid-{number}", f"joined{number}", f"52:54:00:ee:00:{number:02x}"
            nics.append(
                JoinedNic(host, topology.name, network, "", *vm, "", "", 40000 + number, number, number)
            )
    # The hosts' own allocator gives the VMs their addresses.
    unaddressed = Stored(Topology(name=topology.name), 1, {}, joined_nics=tuple(nics))
    return with_joined_nics(stored, renumbered_joined_nics(unaddressed, stored.topology))


def needed_consent(before: Stored | None, after: Topology) -> set[str]:
    """Return the codes that a write would need, if no host could tell that a VM is stopped."""
    intent = {after.name: before} if before else {}
    loop = SimpleNamespace(host="receiver", domains=None)
    planner = Planner(lambda _: intent, loop, (), lambda name: basis_of(name, before, receiver="hv1"))
    review = planner.review(request(after), planner.harms)
    risks = {harm.code for harm in planner.harms if harm.list_risks and any(harm.list_risks(review.change))}
    found = {warning.code for warning in review.mark(review.find_here()) if warning.consent}
    return found | risks - {
        "host-route-overlaps",
        "lan-address-in-use",
        "static-host-replaced",
        "vm-starts-unfiltered",
    }


def additions(topology: Topology) -> Iterator[tuple[str, Data]]:
    written = yaml.safe_load(dump_yaml(topology))
    bridges = [name for name, node in topology.nodes.items() if node.kind == "bridge"]
    outside = {router.outside for router in topology.routers.values()}
    inside = {name: one for name, one in topology.networks.items() if name not in outside and not one.adopted}

    def changed(section: str, name: str, value: Any) -> Data:
        data = deepcopy(written)
        data.setdefault(section, {})[name] = value
        return data

    tenant = next(iter(topology.tenants), None)
    if tenant is None:  # The file only lists the hosts of a lab.
        return
    yield "network", changed("networks", "added", {"tenant": tenant, "subnets": ["172.29.0.0/24"]})
    for name, network in inside.items():
        addresses = [f"{subnet[-3]}/{subnet.prefixlen}" for subnet in map(ip_network, network.subnets)]
        nic = {"52:54:00:ee:ff:01": {"network": name, "ip": addresses}}
        for bridge in {bridges[0], bridges[-1]}:
            vm = {"kind": "vm", "domain": "added", "tenant": network.tenant, "bridge": bridge}
            yield f"VM in {name} on {bridge}", changed("nodes", "added", {**vm, "interfaces": nic})
    for name, rules in written.get("acls", {}).items():
        for direction in sorted({rule.direction for rule in topology.acls[name]}):
            rule = {"direction": direction, "action": "allow", "protocol": "tcp", "ports": [4711]}
            yield f"rule in {name}", changed("acls", name, [rule, *rules])
    for name, router in written.get("routers", {}).items():
        networks = topology.routers[name].networks
        targets = [f"{network}/joined1" for network in networks if topology.networks[network].libvirt]
        targets += [end for end, nic in topology.endpoints().items() if nic.network in networks]
        if topology.routers[name].nat and targets:
            forwards = [*router.get("forwards", ()), {"port": 4711, "to": targets[0]}]
            yield f"forward on {name}", changed("routers", name, {**router, "forwards": forwards})


@pytest.mark.parametrize("read", list(list_files()))
def test_neither_a_file_nor_an_addition_to_it_needs_consent(read) -> None:
    topology = read()
    assert needed_consent(None, topology) == set()
    before = with_vms(topology)
    assert not before.refused_nics
    for addition, data in additions(topology):
        data.pop("expect", None)
        data.pop("assertions", None)  # An addition may rightly break one.
        after = parse(yaml.safe_dump(data, sort_keys=False))
        assert needed_consent(before, after) == set(), addition
