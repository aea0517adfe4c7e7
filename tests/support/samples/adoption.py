"""The files that `adopt` proposes for VMs that do not answer, on a host with a default route."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Interface, IPv4Network
from unittest.mock import patch

from tests.support.samples.observed_nics import MAC, URI, domain, nic
from vswitchctl.drivers.libvirt.network_definition import KnownHost, parse_definition
from vswitchctl.drivers.transit_rules import TransitChains
from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.model.state.host_network import HostInterface, HostNetwork, HostRoute
from vswitchctl.model.state.resources import Device
from vswitchctl.model.views.topology_file import StarterView
from vswitchctl.vms.adoption import libvirt_network, router
from vswitchctl.vms.adoption.candidates import Candidate, Guest
from vswitchctl.vms.adoption.draft import Draft
from vswitchctl.vms.adoption.linux_bridge import describe_bridge

DEFAULT = f"""<network><ip address='192.168.122.1' prefix='24'><dhcp>
<range start='192.168.122.2' end='192.168.122.254'/><host mac='{MAC}' ip='192.168.122.20'/>
</dhcp></ip></network>"""

_HOST = HostNetwork(
    interfaces=(HostInterface("br0", addresses=(IPv4Interface("192.0.2.10/24"),)),),
    routes=(HostRoute(IPv4Network("0.0.0.0/0"), "br0"),),
)


def _draft(candidate: Candidate) -> Draft:
    device = Device(tap=False, mac="52:54:00:0a:cd:21", mtu=1500, up=True, addresses=frozenset())
    return Draft(candidate, device, _HOST, TransitChains([], []), ())


def adopt_network(xml: str = DEFAULT, vm: str = "db", leases: Sequence[KnownHost] = ()) -> StarterView:
    network = LibvirtNetwork(URI, "default", "uuid", active=True, bridge="virbr0", forward="nat")
    guest = Guest(domain(name=vm, state="shut off", active=False), nic(type="network", source="default"))
    draft = _draft(Candidate("virbr0", network, (guest,)))
    with (
        patch.object(
            libvirt_network, "read_definition", lambda _: (parse_definition("default", xml), leases)
        ),
        patch.object(router, "has_rule_for", lambda *_: False),
    ):
        libvirt_network.describe_network(draft, network, {}, keep_nat=False)
    return draft.finish()


def adopt_bridge(vm: str = "db") -> StarterView:
    guest = Guest(domain(name=vm, state="shut off", active=False), nic())
    draft = _draft(Candidate("br0", None, (guest,)))
    describe_bridge(draft, {MAC: ["192.0.2.21"]})
    return draft.finish()
