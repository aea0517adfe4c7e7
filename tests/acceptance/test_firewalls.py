"""The remedies for ufw and firewalld work, and so do their rules after the package is purged."""

import json

import pytest

from tests.support.documents import block
from tests.support.installed.checkout import native_release
from tests.support.installed.packages import prepared_package
from tests.support.installed.roots import HYPERVISOR, prepared_root

BRIDGE = """
name: t
networks: {web: {subnets: 10.1.0.0/24}}
nodes:
  lbr: {kind: linux-bridge, network: web}
  a: {kind: namespace, bridge: lbr, interfaces: {eth0: {network: web, ip: 10.1.0.1/24}}}
  b: {kind: namespace, bridge: lbr, interfaces: {eth0: {network: web, ip: 10.1.0.2/24}}}
"""
REACH = (
    """(LC_ALL=C ip netns exec a timeout 3 bash -c ': >/dev/tcp/10.1.0.2/9' || true) 2>&1 | grep refused"""
)
"""ufw forwards pings, so this command uses TCP. Only the other endpoint answers with a reset."""


@pytest.mark.parametrize(
    ("firewall", "start", "open_ports", "list_rules"),
    [
        ("ufw", "ufw --force enable", "ufw allow from", "ufw reload; ufw status verbose"),
        (
            "firewalld",
            "systemctl start firewalld",
            "firewall-cmd --reload",
            "firewall-cmd --reload; firewall-cmd --list-rich-rules",
        ),
    ],
    ids=["ufw", "firewalld"],
)
def test_the_printed_rule_works_and_a_purge_keeps_the_firewall_intact(
    hosts, firewall, start, open_ports, list_rules
):
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), HYPERVISOR, package))
    host.run(f"sysctl -w net.bridge.bridge-nf-call-iptables=1; {start}")
    host.install_package(package)
    host.write("/root/t.yaml", BRIDGE)
    host.call("vswitchctl apply /root/t.yaml --yes")
    assert host.call(REACH).returncode == 1

    (problem,) = json.loads(host.call("vswitchctl status --json").stdout)["problems"]
    assert f"({firewall})" in problem["reason"]
    host.run(problem["remedy"].partition(": ")[2])
    host.run(f"{REACH}; vswitchctl status")

    host.run(block("sh", open_ports))
    host.run("apt purge -y vswitchctl")
    assert "192.0.2.0/24" in host.run(list_rules)
