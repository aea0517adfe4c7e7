"""A file that `adopt` of release 0.13.0 wrote loses its copies of libvirt's facts, and nothing else."""

import pytest

from tests.support.samples.adoption import DEFAULT, adopt_network
from tests.support.samples.changed_shop import stored
from vswitchctl.drivers.libvirt.network_definition import Definition, KnownHost
from vswitchctl.features.adoption import conversion
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.validate import issues

OLD = """
name: default
networks:
  default:
    adopted: {ip: 192.168.122.1, mac: '52:54:00:0a:cd:21'}
    libvirt: default
    subnets: 192.168.122.0/24
    gateway: 192.168.122.254
    addresses: {db: 192.168.122.20}
    range: [192.168.122.2-192.168.122.254]
    dhcp:
      resolvers: [192.168.122.1]
    portgroups:
      default: {acls: vms, port_security: false}
routers:
  edge:
    networks: [default]
    through_host: true
    routes:
    - {to: 192.0.2.10/32, via: 192.168.122.1}
nodes:
  ovs-default: {kind: bridge}
  virbr0: {kind: linux-bridge, external: true, network: default, bridge: ovs-default}
acls:
  vms:
  - {direction: in, action: allow}
  - {direction: out, action: allow}
"""
DEFINITION = Definition(
    ranges=("192.168.122.2-192.168.122.254",),
    hosts=(KnownHost("52:54:00:aa:00:01", "", "192.168.122.20"),),
    records=(),
    leases=(),
    dhcp_keys={},
)


@pytest.fixture
def convert(monkeypatch):
    monkeypatch.setattr(conversion, "read_definition", lambda _: DEFINITION)

    def convert(text):
        document = TopologyDocument(topology=stored(text).topology)
        converted = conversion.convert_document(document, ObservedDomains(networks=(DEFAULT,)))
        assert not [issue for issue in issues(converted.topology) if issue.severity == "error"]
        assert conversion.convert_document(converted, ObservedDomains(networks=(DEFAULT,))) is converted
        return converted.topology

    return convert


def test_an_untouched_file_becomes_the_file_of_this_release_with_its_addresses(convert):
    expected = stored(adopt_network().text).topology.model_dump()
    expected["networks"]["default"]["addresses"] = {"db": ("192.168.122.20",)}
    assert convert(OLD).model_dump() == expected


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("      resolvers:", "      records: {files: 192.0.2.77}\n      resolvers:"),
        ("      resolvers:", "      domain: lab.test\n      resolvers:"),
        ("[192.168.122.1]", "[192.0.2.53]"),
        ("-192.168.122.254]", "-192.168.122.99]"),
        ("out, action: allow}", "out, action: allow, to: {dns: example.org}}"),
        ("out, action: allow}", "out, action: allow, to: outside}"),
        ("out, action: allow}", "out, action: allow, protocol: tcp, ports: 443}"),
        ("  vms:\n", "  vms:\n  - {direction: out, action: deny, to: 192.168.0.0/16}\n"),
    ],
)
def test_a_network_keeps_our_service_if_the_user_has_added_to_it(convert, old, new):
    text = OLD.replace(old, new)
    assert text != OLD
    network = convert(text).networks["default"]
    assert network.dhcp == stored(text).topology.networks["default"].dhcp
    assert network.host_ip == "192.168.122.1"


def test_a_rule_that_spares_dns_does_not_keep_our_service(convert):
    text = OLD.replace("  vms:\n", "  vms:\n  - {direction: out, action: deny, protocol: tcp, ports: 25}\n")
    assert convert(text).networks["default"].dhcp is None


def test_a_route_of_the_user_stays(convert):
    text = OLD.replace("    routes:\n", "    routes:\n    - {to: 10.9.0.0/24, via: 192.168.122.20}\n")
    topology = convert(text)
    assert topology.networks["default"].dhcp is None
    assert "10.9.0.0/24" in [route.to for route in topology.routers["edge"].routes]


def test_a_second_network_of_the_router_still_reaches_the_host(convert):
    text = OLD.replace(
        "networks:\n  default:", "networks:\n  lab: {subnets: 10.7.0.0/24, gateway: 10.7.0.1}\n  default:"
    )
    topology = convert(text.replace("networks: [default]", "networks: [default, lab]"))
    assert topology.networks["default"].dhcp is None
    assert "192.168.122.1" in [route.via for route in topology.routers["edge"].routes]
