"""Validation warns about a path with more patch links in a row than Open vSwitch follows."""

from typing import Any

import pytest
import yaml

from tests.support.samples.bridge_rows import bridge_row
from vswitchctl.topology.load import load_text


def warnings(data: dict[str, Any]) -> str:
    document = load_text(yaml.safe_dump(data))
    document.require()
    return "\n".join(finding.message for finding in document.findings)


@pytest.mark.parametrize(("parallel", "links", "fate"), [(1, 64, "are lost"), (2, 32, "may be lost")])
def test_the_warning_begins_at_the_limit(parallel: int, links: int, fate: str) -> None:
    assert warnings(bridge_row(links - 1, parallel=parallel)) == ""
    expected = (
        f"frames of network 'lan' {fate} on the {links} patch links from bridge 'b{links}' to bridge 'b0'"
    )
    assert expected in warnings(bridge_row(links, parallel=parallel))


@pytest.mark.parametrize(("veth_link", "longest"), [(50, 0), (5, 94), (94, 94)])
def test_a_veth_link_begins_a_new_row(veth_link: int, longest: int) -> None:
    data = bridge_row(100)
    data["links"][veth_link]["kind"] = "veth"
    assert f"the {longest} patch links" in warnings(data) if longest else warnings(data) == ""


def test_a_path_that_no_endpoint_uses_gives_no_warning() -> None:
    data = bridge_row(100)
    data["nodes"]["first"]["bridge"] = "b90"
    assert warnings(data) == ""


def test_a_routed_packet_needs_a_path_in_the_other_network() -> None:
    data = bridge_row(64)
    data["networks"]["lan"]["gateway"] = "10.1.0.254"
    data["networks"]["other"] = {"subnets": "10.2.0.0/24", "gateway": "10.2.0.254"}
    data["routers"] = {"edge": {"networks": ["lan", "other"]}}
    data["nodes"]["first"]["interfaces"]["eth0"] = {"network": "other", "ip": "10.2.0.1/24"}
    assert "are lost on the 64 patch links" in warnings(data)


def test_broadcasts_take_the_long_way_round_a_ring() -> None:
    data = bridge_row(64)
    data["links"].append({"ends": ["b0", "b64"], "cost": 2})
    assert warnings(data).startswith(
        "broadcasts and frames to undeclared addresses of network 'lan' are lost"
    )
