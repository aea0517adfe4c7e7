"""An address that moves between machines on two hosts, reached from a network on a third one."""

from pathlib import Path

import pytest
import yaml

from tests.support.lab.segment import HOSTS, Host
from tests.support.lab.tunnels import apply
from tests.support.scenarios.virtual_ips import FLOATING, TOPOLOGY, holding, reaches_soon
from tests.support.traffic.pings import until_pinged


def on_hosts(spine: bool) -> str:
    """br-a, br-b and br-c on a host each, all joined by an overlay, or the outer ones to the one between."""
    data = yaml.safe_load(TOPOLOGY)
    data["hosts"] = {
        host: {"address": f"192.0.2.{number}/24", "underlay": "eth1"} for number, host in enumerate(HOSTS, 1)
    }
    bridges = ("br-a", "br-b", "br-c")
    for bridge, host in zip(bridges, HOSTS, strict=True):
        data["nodes"][bridge]["host"] = host
    if spine:
        for link in data["links"]:
            if set(link["ends"]) <= set(bridges):
                link["kind"] = "vxlan"
    else:
        data["nodes"]["fabric"] = {"kind": "overlay", "encapsulation": "vxlan", "encryption": "none"}
        data["links"] = [link for link in data["links"] if not set(link["ends"]) <= set(bridges)]
        data["links"] += [{"ends": [bridge, "fabric"]} for bridge in bridges]
    return yaml.safe_dump(data, sort_keys=False)


@pytest.mark.parametrize("spine", [False, True], ids=["mesh", "spine"])
def test_clients_on_a_third_host_follow_the_address(
    hosts: dict[str, Host], tmp_path: Path, spine: bool
) -> None:
    file = tmp_path / "floating.yaml"
    file.write_text(on_hosts(spine))
    apply(hosts, file, "floating")
    until_pinged("far", "fd00:1::11", "IPv6 addresses are usable (RFC 4862)")
    for address in FLOATING.values():
        with holding("lb1", address, silent=True):
            until_pinged("far", address, "the gateway asks on all hosts")
        for holder in ("lb2", "lb1"):
            with holding(holder, address):
                reaches_soon("far", address)
                reaches_soon("near", address)
    hosts["hv1"].cli("destroy", "floating", "--yes")
