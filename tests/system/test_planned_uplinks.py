"""A plan tells the truth about an uplink's NIC that is missing, or that has another name too."""

from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.waiting import until

TOPOLOGY = """
name: lan
networks: {site: {subnets: 192.0.2.0/24}}
nodes:
  br0: {kind: bridge}
  out: {kind: uplink, bridge: br0, interface: enp9s0, network: site}
  guest: {kind: namespace, bridge: br0, interfaces: {eth0: {network: site, ip: 192.0.2.11/24}}}
"""


def test_a_missing_nic_leaves_nothing_to_repair(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "lan.yaml"
    file.write_text(TOPOLOGY)
    stack.cli("apply", str(file), "--yes", "--no-wait")  # The uplink stays pending.
    until(lambda: not stack.call("plan", str(file)).returncode, "the plan is empty")
    plan = stack.json("plan", str(file))
    assert not plan["flows"]
    (warning,) = plan["warnings"]
    assert "'enp9s0' does not exist yet" in warning


def test_an_alternative_name_is_not_missing(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "lan.yaml"
    file.write_text(TOPOLOGY)
    with outsider("site", "nic0", "192.0.2.1/24"):
        run("ip", "link", "property", "add", "dev", "nic0", "altname", "enp9s0")
        assert stack.json("plan", str(file), code=2)["warnings"] == []
        stack.apply(file)
        assert reaches("site", "192.0.2.11")
        assert stack.json("plan", str(file))["warnings"] == []
        stack.cli("destroy", "lan", "--yes")
