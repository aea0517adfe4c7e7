"""On the kernel datapath, a tenant's packet-ins pass the tenant's own meter."""

import re
from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import ping
from tests.support.waiting import until

TOPOLOGY = """
name: punts
tenants: {red: {}}
networks: {red-lan: {tenant: red, subnets: [10.1.0.0/24], gateway: 10.1.0.254}}
routers: {red-router: {tenant: red, networks: [red-lan]}}
nodes:
  br-punts: {kind: bridge, datapath: system}
  red1: {kind: namespace, tenant: red, interfaces: {eth0: {network: red-lan, ip: 10.1.0.1/24}}}
links: [{ends: ["red1:eth0", br-punts]}]
"""


def test_an_icmp_error_is_counted_by_the_meter_of_its_tenant(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "punts.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    until(lambda: "From 10.1.0.254" in ping("red1", "198.51.100.1"), "the gateway reports the missing route")
    (meter,) = stack.json("meters", "br-punts")
    stats = stack.ofctl("meter-stats", "br-punts")
    assert meter["entity"] == "tenants/red"
    assert re.search(rf"meter:{meter['id']} .*packet_in_count:[1-9]", stats), stats
