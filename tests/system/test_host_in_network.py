"""The host itself as a member of a network: what does not work is said, and what the manual shows works."""

import re
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.paths import ROOT
from tests.support.scenarios.acl import SILENCE
from tests.support.scenarios.host_in_network import SITE
from tests.support.scenarios.outsiders import outsider, reaches

PAGE = "docs/how-to/connect-the-host.md"
TITLE = "Give the host its own port"
ADDRESS = "10.1.0.254/24"
LAN = """
name: own
tenants: {red: {}}
networks: {web: {tenant: red, subnets: [10.1.0.0/24]}}
nodes:
  br-a: {kind: bridge}
  guest: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
links:
  - {ends: ["guest:eth0", br-a]}
"""


def with_host() -> str:
    """The topology with what the manual adds to it."""
    page = (ROOT / PAGE).read_text().partition(f"# {TITLE}\n")[2]
    (node,) = re.findall(r"^  (host: .*)$", page, re.MULTILINE)
    return LAN.replace("  guest:", f"  {node}\n  guest:")


@pytest.mark.userspace_only
def test_the_hosts_only_way_out_becomes_an_uplink(stack: Stack, tmp_path: Path) -> None:
    """The userspace datapath takes copies, so nothing moves; tests/kernel has the other one."""
    with outsider("site", "eth0", "192.0.2.1/24"):
        run("ip", "address", "add", "192.0.2.10/24", "dev", "eth0")
        run("ip", "route", "add", "default", "via", "192.0.2.1")
        file = tmp_path / "lan.yaml"
        file.write_text(SITE)
        stack.apply(file)
        (route,) = run("ip", "route", "show", "default").splitlines()
        assert "dev eth0" in route
        assert reaches("site", "192.0.2.10") and reaches("site", "192.0.2.11")
        assert not reaches("guest", "192.0.2.10", SILENCE), "as the manual says"
        assert stack.json("plan", str(file))["warnings"] == []
        stack.cli("destroy", "lan", "--yes")
        assert reaches("site", "192.0.2.10")


def pings(check: bool) -> str:
    return run("ping", "-q", "-c", "2", "-W", "2", "10.1.0.11", check=check)


def test_an_address_on_the_bridge_itself_is_named_and_the_manual_s_way_works(
    stack: Stack, tmp_path: Path
) -> None:
    file = tmp_path / "own.yaml"
    file.write_text(LAN)
    stack.apply(file)
    run("ip", "address", "add", ADDRESS, "dev", "br-a")
    run("ip", "link", "set", "br-a", "up")
    assert " 0 received" in pings(check=False)
    said = (
        f"this host's address {ADDRESS} is unreachable. The address is on the internal device of bridge "
        "'br-a', which receives no packets"
    )
    (warning,) = stack.json("plan", str(file))["warnings"]
    assert warning.startswith(f"nodes/br-a: {said}; ") and PAGE in warning
    (finding,) = [view for view in stack.json("doctor") if view["check"] == "addresses"]
    assert (finding["found"], finding["entity"], finding["source"]) == (said, "nodes/br-a", f"{file}:6")

    run("ip", "address", "del", ADDRESS, "dev", "br-a")
    file.write_text(with_host())
    stack.apply(file)
    assert " 2 received" in pings(check=True)
    assert stack.json("plan", str(file))["warnings"] == []
    assert [view for view in stack.json("doctor") if view["check"] == "addresses"] == []


def test_down_does_not_cut_the_host_off(stack: Stack, tmp_path: Path) -> None:
    """With a port of the host as the kernel's datapath needs it; a running daemon would remove this one."""
    stack.cli("down")
    with outsider("site", "eth0", "192.0.2.1/24"):
        run("ip", "link", "add", "eth0-host", "type", "veth", "peer", "name", "port")
        run("ip", "link", "set", "eth0-host", "alias", "vswitchctl:lan/nodes/wan")
        refused = Stack(tmp_path).call("down")
        run("ip", "link", "del", "eth0-host")
        assert refused.returncode == 1 and "down --purge" in refused.stderr
        assert Stack(tmp_path).call("down").returncode == 0
    stack.cli("up")
