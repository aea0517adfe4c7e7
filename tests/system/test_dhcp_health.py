"""The health of DHCP services that have only IPv6 addresses, and that run on two bridges."""

import os
import signal
from pathlib import Path

import pytest

from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """
name: six
tenants: {red: {}}
networks: {web: {tenant: red, subnets: ["fd00:1::/64"], dhcp: {resolvers: []}}}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  red1: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: "fd00:1::11/64"}}}
  red2: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: "fd00:1::12/64"}}}
links: [{ends: ["red1:eth0", br-a]}, {ends: ["red2:eth0", br-b]}, {ends: [br-a, br-b]}]
"""


def test_only_the_frozen_service_is_blocked(stack, tmp_path):
    def health():
        (view,) = stack.get("/health?kind=dhcp")
        return view

    file = tmp_path / "six.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    assert health()["health"] in ("ok", "inactive")
    until(lambda: health()["health"] == "ok", "both services reply")
    frozen, _ = health()["ports"]
    pid = int(Path("/run/vswitchctl-dhcp", frozen, "pid").read_text())
    os.kill(pid, signal.SIGSTOP)
    try:
        until(lambda: health()["health"] == "down", "the frozen service is reported")
        assert [blockage["port"] for blockage in health()["blocks"]] == [frozen]
        with stack.http() as http:
            metrics = http.get("http://vswitchctl/metrics").text
        (sample,) = (line for line in metrics.splitlines() if line.startswith("vswitchctl_dhcp_up{"))
        assert sample.endswith(" 0.0")
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.soak_on_kernel
def test_doctor_checks_the_services_without_the_daemon(stack, tmp_path):
    def results():
        return [view for view in stack.json("doctor", code=1) if view["check"] == "DHCP and DNS"]

    file = tmp_path / "six.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    until(lambda: stack.get("/health?kind=dhcp")[0]["health"] == "ok", "both services reply")
    frozen, _ = stack.get("/health?kind=dhcp")[0]["ports"]
    pid = int(Path("/run/vswitchctl-dhcp", frozen, "pid").read_text())
    stack.kill_daemon()
    try:
        assert [view["found"] for view in results()] == ["1 working"]
        os.kill(pid, signal.SIGSTOP)
        (view,) = results()
        assert (view["level"], view["entity"]) == ("error", "networks/web")
        assert view["found"].endswith("dnsmasq was stopped by a signal")
    finally:
        os.kill(pid, signal.SIGCONT)
        stack.cli("up")
