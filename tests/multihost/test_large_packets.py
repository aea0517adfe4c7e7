"""Networks of large packets, each on one host, whose router leads by tunnels that carry less."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.segment import Host
from tests.support.lab.tunnels import apply, topology
from tests.support.scenarios.acl import process
from tests.support.scenarios.path_mtu import SINK, SOURCE, VERSIONS, learned
from tests.support.traffic.pings import ping, pings
from tests.support.waiting import until

WEB, FAR = ("10.1.0.2", "fd00:1::2"), ("10.12.0.1", "fd00:12::1")


@pytest.fixture(scope="module")
def routed(hosts: dict[str, Host], tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """`store1` and `store2` in networks of their own, on the first two hosts; `web` is on all three."""
    data = topology("192.0.2.{}/24", "vxlan")
    data["networks"]["web"]["gateway"] = ["10.1.0.254", "fd00:1::fe"]
    for number in (1, 2):
        data["networks"][f"san{number}"] = {
            "tenant": "red",
            "mtu": 9000,
            "subnets": [f"10.1{number}.0.0/24", f"fd00:1{number}::/64"],
            "gateway": [f"10.1{number}.0.254", f"fd00:1{number}::fe"],
        }
        addresses = [f"10.1{number}.0.1/24", f"fd00:1{number}::1/64"]
        data["nodes"][f"store{number}"] = {
            "kind": "namespace",
            "tenant": "red",
            "interfaces": {"eth0": {"network": f"san{number}", "ip": addresses}},
        }
        data["links"].append({"ends": [f"br-{number}", f"store{number}:eth0"]})
    data["routers"] = {"r": {"tenant": "red", "networks": ["web", "san1", "san2"]}}
    file: Path = tmp_path_factory.mktemp("net") / "net.yaml"
    file.write_text(json.dumps(data))
    apply(hosts, file)
    for address in (*WEB, *FAR):
        until(lambda address=address: pings("store1", address), f"{address} answers")  # type: ignore[misc]
    yield
    hosts["hv1"].cli("destroy", "net", "--yes")


@VERSIONS
def test_a_sender_is_told_what_tunnels_carry(routed: None, version: int) -> None:
    for address in (WEB[version], FAR[version]):
        assert "mtu" in ping("store1", address, "-M", "do", "-s", "4000")
        assert learned("store1", address) == 1450
        assert pings("store1", address, "-M", "do", "-s", str((1422, 1402)[version]))


@VERSIONS
def test_a_transfer_between_large_networks_crosses_a_tunnel(routed: None, version: int) -> None:
    with process("store2", SINK, FAR[version]) as sink:
        assert sink.stdout is not None and sink.stdout.readline() == "ready\n"
        with process("store1", SOURCE, FAR[version], "1000000") as source:
            assert source.wait(30) == 0
        assert sink.stdout.readline() == "1000000\n"
