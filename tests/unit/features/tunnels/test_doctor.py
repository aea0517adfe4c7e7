"""What doctor says of tunnels that carry nothing: one finding, and the cause that can be seen."""

from __future__ import annotations

from typing import Any

import pytest

from vswitchctl.diagnostics.doctor import findings
from vswitchctl.model.state.host_facts import DatabaseFacts, HostFacts, KernelFacts, PingResult, SwitchFacts
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Device
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.doctor import FindingView

ETH1 = Device(tap=False, mac="02:00:00:00:00:01", mtu=1500, up=True, addresses=frozenset({"192.0.2.1/24"}))
ANSWERS, SILENT = PingResult(answers=True, whole=True), PingResult(answers=False, whole=False)
DEAD = frozenset({("br-1", "br-2")})


def found(echo: PingResult = ANSWERS, failed: Any = DEAD, **devices: Device) -> list[FindingView]:
    """On hv1, whose tunnel to hv2 is of the topology."""
    hosts = {f"hv{n}": {"address": f"192.0.2.{n}/24", "underlay": "eth1"} for n in (1, 2)}
    document = {
        "name": "t",
        "hosts": hosts,
        "nodes": {f"br-{n}": {"kind": "bridge", "host": f"hv{n}"} for n in (1, 2)},
        "links": [{"ends": ["br-1", "br-2"]}],
    }
    sources = {"hosts/hv1": "t.yaml:3", "hosts/hv2": "t.yaml:4"}
    stored = Stored(Topology.model_validate(document), 1, {}, sources, failed=failed)
    facts = HostFacts(
        "", SwitchFacts("db"), DatabaseFacts("db"), (), KernelFacts(), {"t": stored},
        host="hv1", devices=devices, echoes={"192.0.2.2": echo},
    )  # fmt: skip
    return [one for one in findings(facts) if one.area == "paths" and one.level != "ok"]


def test_tunnels_that_work_are_no_finding() -> None:
    assert found(failed=frozenset(), eth1=ETH1) == []


@pytest.mark.parametrize(
    ("echo", "device", "why", "remedy"),
    [
        (SILENT, ETH1, "192.0.2.2 replies neither to BFD nor to pings through eth1", "host hv2 runs"),
        (
            ANSWERS,
            ETH1,
            (
                "BFD packets in the tunnel get no reply, although the address 192.0.2.2 replies to pings "
                "through eth1"
            ),
            "Allow UDP port 4789",
        ),
        (ANSWERS, ETH1._replace(tap=True, mac=""), "replies to pings through eth1", "Allow UDP port 4789"),
    ],
)
def test_a_dead_tunnel_names_host_device_and_what_to_check(
    echo: PingResult, device: Device, why: str, remedy: str
) -> None:
    (finding,) = found(echo, eth1=device)
    assert finding.found.startswith("the tunnel from host hv1 to host hv2 is down: ")
    assert why in finding.found and remedy in finding.remedy
    assert (finding.level, finding.entity, finding.source) == ("error", "hosts/hv2", "t.yaml:4")


def test_where_this_hosts_own_end_is_missing_that_alone_is_said() -> None:
    (finding,) = found(SILENT, eth1=ETH1._replace(addresses=frozenset()))
    assert (
        finding.found.endswith("no device has the host's address 192.0.2.1/24")
        and finding.source == "t.yaml:3"
    )
    assert finding.remedy == "On host hv1, run: ip address add 192.0.2.1/24 dev eth1; ip link set eth1 up"
    (finding,) = found(SILENT, eth9=ETH1)
    assert finding.found.endswith("its underlay device eth1 does not exist")
    (finding,) = found(SILENT, eth1=ETH1._replace(up=False))
    assert "eth1 is administratively down" in finding.found and "ip link set eth1 up" in finding.remedy
