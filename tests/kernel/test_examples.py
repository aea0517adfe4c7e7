"""Examples on the kernel's datapath, with real packets."""

from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack

pytestmark = pytest.mark.ci

TWO = """
name: two
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.1.0.0/24]}}
nodes:
  br-two: {kind: bridge}
  one: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24}}}
  other: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24}}}
links:
  - {ends: ["one:eth0", br-two]}
  - {ends: ["other:eth0", br-two]}
"""


def test_packets_pass_the_kernels_datapath(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "two.yaml"
    file.write_text(TWO)
    stack.apply(file)
    assert stack.json("show", "hosts")[0]["datapath"] == "system"
    assert " 0% packet loss" in run("ip", "netns", "exec", "one", "ping", "-c", "5", "-i", "0.2", "10.1.0.12")
    assert "eth_type(0x0800)" in run("ovs-dpctl", "dump-flows"), (
        "the kernel itself has flows of these packets"
    )
