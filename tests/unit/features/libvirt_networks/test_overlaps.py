"""A foreign libvirt network in one of our subnets is reported, unless it is stopped or joined on purpose."""

from tests.support.simulation.compiled import allocated
from vswitchctl.features.libvirt_networks.health_overlaps import judge_overlaps
from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.topology.load import load_text

TOPOLOGY = """
name: t
networks:
  vms: {subnets: 10.1.0.0/24, libvirt: true}
  lan: {subnets: 10.2.0.0/24, libvirt: true, range: 10.2.0.9}
nodes:
  br0: {kind: bridge}
  out: {kind: uplink, bridge: br0, interface: eth1, network: lan}
"""


def test_only_a_running_and_separate_network_is_reported() -> None:
    intent = {"t": allocated(load_text(TOPOLOGY).require())}
    subnets = {"twin": "10.1.0.0/16", "stopped": "10.1.0.0/24", "joined": "10.2.0.0/24", "other": "fd00::/64"}
    networks = [
        LibvirtNetwork("", name, "", name != "stopped", addresses=(subnets[name],)) for name in subnets
    ]
    assert [fault.concern.names for fault in judge_overlaps("", intent, networks)] == [("twin",)]
