"""Where a frame comes in again that one host sends to a physical LAN."""

import pytest

from tests.support.paths import TOPOLOGIES
from tests.support.simulation.compiled import allocated
from vswitchctl.diagnostics.flows.physical_lans import LanPaths
from vswitchctl.topology.load import load

TOPOLOGY = load(TOPOLOGIES / "site.yaml").require()
OTHERS = {("br-hv2", "rack-br-hv2"), ("br-hv3", "rack-br-hv3")}


@pytest.mark.parametrize(
    ("mac", "vid", "expected"),
    [
        ("ff:ff:ff:ff:ff:ff", 101, OTHERS),
        ("33:33:00:00:00:01", 103, OTHERS),
        (TOPOLOGY.endpoint_mac("web-3:eth0"), 101, {("br-hv3", "rack-br-hv3")}),
        (TOPOLOGY.endpoint_mac("web-3:eth0"), 102, set()),
        (TOPOLOGY.endpoint_mac("web-1:eth0"), 101, set()),
        (TOPOLOGY.lan_gateway_mac("db", "rack-br-hv2"), 102, {("br-hv2", "rack-br-hv2")}),
        ("02:00:00:00:00:99", 101, set()),
        ("ff:ff:ff:ff:ff:ff", 104, set()),
        ("ff:ff:ff:ff:ff:ff", None, set()),
    ],
    ids=["broadcast", "multicast", "known", "other VLAN", "own", "gateway", "outside", "no VLAN", "untagged"],
)
def test_a_frame_comes_in_where_its_destination_is(
    mac: str, vid: int | None, expected: set[tuple[str, str]]
) -> None:
    """From the uplink of hv1."""
    assert set(LanPaths(allocated(TOPOLOGY)).beyond("rack-br-hv1", vid, mac)) == expected
