"""The VMs of an adopted network use the host as their IPv6 router, which the file does not mention."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.samples.adoption import DEFAULT, adopt_network, completed
from vswitchctl.diagnostics.tracing import host_bridges
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.first_hop import NO_ROUTE_MAC, next_mac
from vswitchctl.model.state.host_network import HostInterface

MAC = "52:54:00:aa:00:01"
WEB = f"""\
  web: {{kind: vm, domain: web, bridge: ovs-default, interfaces: {{"{MAC}": {{network: default}}}}}}
"""


def adopted(forward):
    network = replace(DEFAULT, forward=forward, addresses=(*DEFAULT.addresses, "fd12:8848:1::1/64"))
    return completed(adopt_network().text.replace("\nnodes:\n", f"\nnodes:\n{WEB}"), network)


@pytest.mark.parametrize(
    ("forward", "mac"), [("nat", DEFAULT.mac), ("route", DEFAULT.mac), ("", NO_ROUTE_MAC)]
)
def test_a_vm_sends_ipv6_to_the_host_unless_its_network_is_isolated(forward, mac):
    assert next_mac(Sender(adopted(forward), f"web:{MAC}", "ovs-default", 1), "2001:db8:9::5", None) == mac


def test_the_host_has_its_ipv6_address_in_the_network(monkeypatch):
    monkeypatch.setattr(host_bridges, "read_host_network", lambda: SimpleNamespace(interface=HostInterface))
    stored = adopted("nat")
    (bridge,) = host_bridges.list_host_bridges(stored, stored.home)
    assert bridge.addresses == ("fd12:8848:1::1/64",)
