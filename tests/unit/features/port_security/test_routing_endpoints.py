"""Validation warns if port security drops what an endpoint routes for others."""

import pytest

from tests.support.remedies import FIRST_FILES
from vswitchctl.topology.load import load_yaml

LAB = (FIRST_FILES / "routing-lab.yaml").read_text()
LEFT = "ip: 10.1.0.1/24"
DEFAULT_ROUTE = "    routes: [{to: default, via: 10.1.0.1}]\n"


def warned(text: str) -> list[str]:
    document = load_yaml(text, "lab.yaml")
    assert not document.errors
    return [warning.path for warning in document.warnings if "port security drops" in warning.message]


@pytest.mark.parametrize(
    "text",
    [
        LAB,
        LAB.replace(LEFT, LEFT + ", allowed: {ip: 'fd00::/64'}"),
        LAB.replace(DEFAULT_ROUTE, "").replace("10.1.0.0/24}", "10.1.0.0/24, dhcp: {gateway: 10.1.0.1}}"),
    ],
)
def test_each_interface_that_others_route_through_is_named(text: str) -> None:
    assert warned(text) == ["nodes.r1.interfaces.eth0", "nodes.r1.interfaces.eth1"]


@pytest.mark.parametrize(
    "text",
    [
        LAB.replace(LEFT, LEFT + ", allowed: {ip: 10.2.0.0/25}"),
        LAB.replace(LEFT, LEFT + ", port_security: false"),
        LAB.replace(DEFAULT_ROUTE, ""),
    ],
)
def test_an_interface_that_may_route_or_is_no_next_hop_is_not(text: str) -> None:
    assert warned(text) == ["nodes.r1.interfaces.eth1"]
