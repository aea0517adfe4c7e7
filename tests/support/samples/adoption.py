"""The files that `adopt` proposes, and the topologies that libvirt's facts make of them."""

from dataclasses import replace
from ipaddress import IPv4Interface
from unittest.mock import patch

from tests.support.samples.changed_shop import stored
from tests.support.samples.observed_nics import URI, domain, nic
from vswitchctl.features.adoption import draft
from vswitchctl.features.adoption.candidates import Candidate, Guest
from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.host_network import HostInterface, HostNetwork
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Device
from vswitchctl.model.views.topology_file import StarterView
from vswitchctl.topology.adopted_facts import find_adopted_facts
from vswitchctl.topology.adopted_networks import with_adopted_facts

DEFAULT = LibvirtNetwork(
    URI,
    "default",
    "uuid",
    active=True,
    bridge="virbr0",
    forward="nat",
    addresses=("192.168.122.1/24",),
    mac="52:54:00:0a:cd:21",
)

_HOST = HostNetwork(interfaces=(HostInterface("br0", addresses=(IPv4Interface("192.0.2.10/24"),)),))


def _write(candidate: Candidate) -> StarterView:
    device = Device(tap=False, mac="52:54:00:0a:cd:21", mtu=1500, up=True, addresses=frozenset())
    with patch.object(draft, "find_rule_for_ports", return_value=None):
        return draft.write_draft(candidate, device, _HOST, ())


def adopt_network(name: str = "default") -> StarterView:
    return _write(Candidate("virbr0", replace(DEFAULT, name=name), ()))


def adopt_bridge(vm: str = "db") -> StarterView:
    return _write(Candidate("br0", None, (Guest(domain(name=vm, state="shut off", active=False), nic()),)))


def completed(text: str, network: LibvirtNetwork = DEFAULT) -> Stored:
    declared = stored(text)
    return with_adopted_facts(
        declared, find_adopted_facts(declared.topology, ObservedDomains(networks=(network,)))
    )
