"""The lists show the DHCP and DNS service that libvirt gives an adopted network."""

from dataclasses import replace

import pytest

from tests.support.samples.adoption import DEFAULT, adopt_network, completed
from vswitchctl.drivers.libvirt import xml
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.topology.resolved.networks import resolve_network

DHCP = "<ip address='192.168.122.1' prefix='24'><dhcp/></ip>"
DHCPV6 = "<ip family='ipv6' address='fd00::1' prefix='64'><dhcp/></ip>"


@pytest.mark.parametrize(
    ("elements", "has_dhcp", "domain", "resolver"),
    [
        (f"<domain name='lab.test'/>{DHCP}", True, "lab.test", "192.168.122.1"),
        (DHCP, True, "", "192.168.122.1"),
        (f"<dns enable='no'/>{DHCP}", True, "", ""),
        (f"<domain name='lab.test'/>{DHCPV6}", False, "", "192.168.122.1"),
    ],
)
def test_a_network_has_the_services_of_its_xml(elements, has_dhcp, domain, resolver):
    services = xml.network(f"<network>{elements}</network>").services
    stored = completed(adopt_network().text, replace(DEFAULT, services=services))
    network = resolve_network(stored, "default")
    assert (network.has_dhcp, network.domain, network.libvirts_resolver) == (has_dhcp, domain, resolver)
    (facts,) = stored.adopted
    assert AdoptedFacts.model_validate_json(facts.model_dump_json(exclude_defaults=True)) == facts
