"""Validate the key `check`, and distribute the buckets of failed targets."""

from collections import Counter
from pathlib import Path

import pytest

from openflow_apps.nat.port_forwards import share_targets
from tests.support.scenarios.health_checks import TOPOLOGY
from vswitchctl.features.nat.health_checks.targets import find_checked_targets
from vswitchctl.features.nat.health_checks.views import add_target_health
from vswitchctl.model.document.derived_macs import health_check_mac
from vswitchctl.model.switch import ForwardNat
from vswitchctl.model.views.objects import NatView
from vswitchctl.topology.load import load

BAD_VALUES = ("http", "true", "80", "{http: /}", '"/a b"', r'"/\r\nHost: x"', r'"/\n"', "/é", "/" * 256)
REMOTE_BRIDGE = 'br-edge: {kind: bridge, openflow: "ssl:192.0.2.9:6653"}'
MISTAKES = [
    *(("/healthz", value, "write 'tcp', or a") for value in BAD_VALUES),
    ("check: tcp", "check: tcp, protocol: udp", "health checks use TCP"),
    ("[web1, web2, web3]", str([f"web1:{port}" for port in range(1, 255)]), "at most 256 targets"),
    ("[10.1.0.0/24], gateway: 10.1.0.1", "[10.1.0.0/24, 10.2.0.0/24], gateway: 10.2.0.1", "has a gateway"),
    ("br-edge: {kind: bridge}", REMOTE_BRIDGE, "cannot send health checks"),
    ("0.13/24", f'0.13/24, mac: "{health_check_mac("balanced", "web")}"', "the health checks in network"),
    ("[web1, web2, web3]", "[web1, nobody]", "nobody"),
    ("outside: wan", "outside: nowhere", "nowhere"),
    ("[wan-out, br-edge]", "[wan-out, nothing]", "nothing"),
    ("{network: web, ip: 10.1.0.13", "{network: other, ip: 10.1.0.13", "other"),
]


@pytest.mark.parametrize(("old", "new", "message"), MISTAKES, ids=range(len(MISTAKES)))
def test_a_mistake_is_refused(tmp_path: Path, old: str, new: str, message: str) -> None:
    file = tmp_path / "balanced.yaml"
    file.write_text(TOPOLOGY.replace(old, new))
    assert any(message in str(error) for error in load(file).errors)


def test_the_tenant_of_a_router_does_not_own_the_reports_about_foreign_targets(tmp_path: Path) -> None:
    file = tmp_path / "balanced.yaml"
    file.write_text(TOPOLOGY)
    topology = load(file).require()
    assert {checked.entity for checked in find_checked_targets(topology)} == {"routers/edge"}
    router = topology.routers["edge"].model_copy(update={"tenant": "site"})
    shared = topology.model_copy(update={"routers": {"edge": router}})
    assert {checked.entity for checked in find_checked_targets(shared)} == {""}


def test_the_health_of_a_target_is_unknown_if_no_host_reports_it() -> None:
    view = NatView.model_construct(topology="shop", address="198.51.100.10", target="web1", check="tcp")
    assert [row.health for row in add_target_health([view], [])] == ["unknown"]


@pytest.mark.parametrize("count", [2, 3, 5, 16, 17])
def test_only_the_buckets_of_a_failed_target_move(count: int) -> None:
    forward = ForwardNat(1, 1, 6, (), tuple((1, port) for port in range(1, count + 1)))

    def ports(*failed: tuple[int, int]) -> list[int]:
        return [port for _, port in share_targets(forward._replace(failed=frozenset(failed)))]

    assert ports(*forward.targets) == ports()
    for target in forward.targets:
        assert [old != new for old, new in zip(ports(), ports(target), strict=True)] == [
            old == target[1] for old in ports()
        ]
        shares = Counter(ports(target)).values()
        assert max(shares) - min(shares) <= 1
