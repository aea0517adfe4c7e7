"""`status` names a firewall that drops the packets in a Linux bridge, and its remedy works."""

import pytest

from tests.support.commands import run
from tests.support.waiting import until

TOPOLOGY = """
name: t
networks: {web: {subnets: [10.1.0.0/24, "fd00:1::/64"]}}
nodes:
  lbr: {kind: linux-bridge, network: web}
  a: {kind: namespace, bridge: lbr, interfaces: {eth0: {network: web, ip: [10.1.0.1/24, "fd00:1::1/64"]}}}
  b: {kind: namespace, bridge: lbr, interfaces: {eth0: {network: web, ip: [10.1.0.2/24, "fd00:1::2/64"]}}}
"""


@pytest.mark.userspace_only
@pytest.mark.parametrize(
    ("iptables", "target", "version"), [("iptables", "10.1.0.2", "IPv4"), ("ip6tables", "fd00:1::2", "IPv6")]
)
def test_status_names_the_firewall_until_its_remedy_is_followed(stack, tmp_path, iptables, target, version):
    def pings():
        return " 1 received" in run("ip", "netns", "exec", "a", "ping", "-c1", "-W1", target, check=False)

    (tmp_path / "t.yaml").write_text(TOPOLOGY)
    stack.apply(tmp_path / "t.yaml")
    run("sysctl", "-w", f"net.bridge.bridge-nf-call-{iptables}=1")
    until(pings, "the bridge forwards")
    assert stack.json("status")["problems"] == []
    run(iptables, "-P", "FORWARD", "DROP")
    try:
        assert not pings()
        (problem,) = stack.json("status", code=1)["problems"]
        assert "firewall" in problem["reason"] and f"drops the {version} packets" in problem["reason"]
        assert problem["remedy"] in [finding["remedy"] for finding in stack.json("doctor", code=1)]
        run("sh", "-ec", problem["remedy"].partition(": ")[2])
        until(pings, "the printed rule lets the packets pass")
        assert stack.json("status")["problems"] == []
    finally:
        run("sh", "-ec", f"{iptables} -F FORWARD; {iptables} -P FORWARD ACCEPT")
