"""No network reaches another one by frames that look like the tunnel packets of its host."""

import json
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import inside
from tests.support.lab.segment import Host
from tests.support.lab.tunnels import apply, topology
from tests.support.traffic import frames

VNI, UDP = 77, 17

TUNNELS = {
    "vxlan": ("192.0.2.{}", 24, frames.ipv4, "udp", 4789, struct.pack("!II", 8 << 24, VNI << 8)),
    "geneve": ("2001:db8::{}", 64, frames.ipv6, "udp6", 6081, struct.pack("!HHI", 0, 0x6558, VNI << 8)),
}
"""Host address, prefix, IP, protocol, UDP port and header: RFC 7348 section 5, RFC 8926 section 3.4."""

BESIDE = {
    "name": "beside",
    "hosts": {"hv1": {}},
    "tenants": {"blue": {}},
    "networks": {"lab": {"tenant": "blue"}},
    "nodes": {
        "br-lab": {"kind": "bridge", "host": "hv1"},
        "out": {"kind": "uplink", "interface": "out0", "network": "lab"},
        "guest": {
            "kind": "namespace",
            "tenant": "blue",
            "interfaces": {"eth0": {"network": "lab", "port_security": False}},
        },
    },
    "links": [{"ends": ["br-lab", "guest:eth0"]}, {"ends": ["br-lab", "out"]}],
}
"""A topology without tunnels of its own."""


@pytest.fixture
def hv1(hosts: dict[str, Host]) -> Iterator[Host]:
    """It has the veth pair `out0`, `out1`. `out0` has a link-local address, as TAPs and uplinks do."""
    inside("ip", "link", "add", "out0", "up", "type", "veth", "peer", "name", "out1", namespace="hv1")
    inside("ip", "link", "set", "out1", "up", namespace="hv1")
    inside("ip", "address", "add", "fe80::77/64", "dev", "out0", "nodad", namespace="hv1")
    yield hosts["hv1"]
    for name in ("beside", "net"):
        hosts["hv1"].call("destroy", name, "--yes")
    inside("ip", "link", "delete", "out0", namespace="hv1")


def written(directory: Path, document: dict[str, Any]) -> Path:
    file = directory / f"{document['name']}.yaml"
    file.write_text(json.dumps(document))
    return file


@pytest.mark.ci
@pytest.mark.parametrize("encapsulation", TUNNELS)
def test_a_guest_without_port_security_reaches_no_other_tenant(
    hosts: dict[str, Host], hv1: Host, tmp_path: Path, encapsulation: str
) -> None:
    address, prefix, ip, udp, port, header = TUNNELS[encapsulation]
    document = topology(f"{address}/{prefix}", encapsulation)
    document["networks"]["web"]["vni"] = VNI
    hv1.apply(written(tmp_path, BESIDE))
    apply(hosts, written(tmp_path, document))
    underlay = inside("cat", "/sys/class/net/eth1/address", namespace="hv1").strip()
    with (
        frames.packet_socket("guest", "eth0") as guest,
        frames.packet_socket("hv1", "out1") as outside,
        frames.packet_socket("web1", "eth0") as victim,
        frames.packet_socket("web2", "eth0") as neighbour,
    ):
        own, theirs = (one.getsockname()[4].hex(":") for one in (guest, neighbour))
        inner, fence = (
            frames.ethernet(theirs, frames.BROADCAST, frames.EXPERIMENT, text * 10)
            for text in (b"forged", b"fence")
        )

        def outer(to: str, to_port: int) -> bytes:
            payload = frames.udp(1234, to_port, header + inner)
            return ip(own, to, address.format(2), address.format(1), UDP, payload)

        guest.send(outer(underlay, port))
        for harmless in (outer(underlay, port + 1), outer("02:00:00:00:00:77", port)):
            guest.send(harmless)
            frames.heard_until(outside, harmless)
        neighbour.send(fence)
        assert inner not in frames.heard_until(victim, fence)
    fields = f"{udp},dl_dst={underlay},ip_src={address.format(2)},ip_dst={address.format(1)},udp_dst={port}"
    traced = hv1.call("trace", "guest:eth0", "--packet", fields)
    reason = "the packet is addressed to the MAC address and UDP port of this host's tunnel endpoint"
    assert reason in " ".join(traced.stdout.split()), traced


def test_the_underlay_may_pass_through_a_network_of_its_host(
    hosts: dict[str, Host], hv1: Host, tmp_path: Path
) -> None:
    """As on a host with one NIC: that is an uplink, and the host's address is behind another."""
    document = topology("198.51.100.{}/24", "vxlan")
    document["hosts"]["hv1"]["underlay"] = "out1"
    document["networks"]["site"] = {"tenant": "red"}
    for name, device in (("nic", "eth1"), ("own", "out0")):
        document["nodes"][name] = {
            "kind": "uplink",
            "interface": device,
            "network": "site",
            "lan": "separate",
        }
        document["links"].append({"ends": ["br-1", name]})
    document["nodes"]["nic"]["shared_with_host"] = True
    apply(hosts, written(tmp_path, document))
    inside("ping", "-c1", "-W30", "10.1.0.1", namespace="web2")
