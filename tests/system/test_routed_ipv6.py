"""IPv6 is routed beside IPv4 NAT on an ordinary uplink, and next hops may be outside the subnet."""

import pytest

from tests.support.commands import run
from tests.support.scenarios.outsiders import outsider
from tests.support.scenarios.rented_server import FAR4, FAR6, ask, serving
from tests.support.traffic.pings import until_pinged

pytestmark = pytest.mark.both_datapaths

RED6, BLUE6 = "2001:db8:1::11", "2001:db8:2::11"
TOPOLOGY = f"""
name: t
tenants: [red, blue, site]
networks:
  wan:
    {{tenant: site, subnets: [192.0.2.0/29, "2001:db8::/64"], gateway: [192.0.2.2, "2001:db8::2"]}}
  red:
    {{tenant: red, mtu: 1400,
     subnets: [10.1.0.0/24, "2001:db8:1::/64"], gateway: [10.1.0.1, "2001:db8:1::1"]}}
  blue:
    {{tenant: blue, subnets: [10.1.0.0/24, "2001:db8:2::/64"], gateway: [10.1.0.1, "2001:db8:2::1"]}}
routers:
  red:
    tenant: red
    networks: red
    outside: wan
    nat: 192.0.2.3
    routes: [{{to: default, via: 203.0.113.1, network: wan}}, {{to: "::/0", via: "NEXT_HOP"}}]
  blue:
    {{tenant: blue, networks: blue, outside: wan, nat: 192.0.2.4,
     routes: {{to: default, via: 203.0.113.1, network: wan}}}}
nodes:
  br-a: {{kind: bridge}}
  wan0: {{kind: uplink, interface: wan-out, network: wan, bridge: br-a}}
  red1: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: red, ip: [10.1.0.11/24, "{RED6}/64"]}}}}}}
  blue1: {{kind: namespace, tenant: blue, bridge: br-a,
    interfaces: {{eth0: {{network: blue, ip: [10.1.0.11/24, "{BLUE6}/64"]}}}}}}
  lan1: {{kind: namespace, tenant: site, bridge: br-a, routes: {{to: "::/0", via: "2001:db8::2"}},
    interfaces: {{eth0: {{network: wan, ip: "2001:db8::50/64"}}}}}}
"""
SITE_ROUTER = f"""
ip link set lo up
for address in fe80::1/64 2001:db8::1/64; do ip address add $address dev eth0 nodad; done
for address in {FAR4} {FAR6}; do ip address add $address dev lo; done
ip route add 192.0.2.0/29 dev eth0
ip route add 2001:db8::/32 via 2001:db8::2
"""


@pytest.mark.parametrize("next_hop", [pytest.param("fe80::1", marks=pytest.mark.ci), "2001:db8::1"])
def test_only_a_router_with_an_ipv6_route_is_open(stack, tmp_path, next_hop):
    file = tmp_path / "t.yaml"
    file.write_text(TOPOLOGY.replace("NEXT_HOP", next_hop))
    with outsider("isp", "wan-out", "203.0.113.1/24"):
        run("ip", "netns", "exec", "isp", "sh", "-ec", SITE_ROUTER)
        plan = stack.call("plan", str(file))
        printed = " ".join((plan.stdout + plan.stderr).split())
        assert "gained all traffic (IPv6): outside → red1:eth0" in printed
        assert "→ blue1:eth0" not in printed
        stack.apply(file)
        for address in (FAR4, FAR6):
            until_pinged("red1", address, "the next hop is resolved")
        with serving("isp", "red1", "blue1"):
            assert (ask("red1", FAR4), ask("red1", FAR6)) == ("isp saw 192.0.2.3", f"isp saw {RED6}")
            assert ask("blue1", FAR4) == "isp saw 192.0.2.4"
            assert ask("isp", RED6, source=FAR6) == f"red1 saw {FAR6}"
            assert ask("isp", BLUE6, seconds=1) == ask("blue1", FAR6, seconds=1) == ""
        large = run("sh", "-c", f"ip netns exec isp ping -c1 -w5 -Mdo -s1440 {RED6} 2>&1 || true")
        assert "From 2001:db8::2 icmp_seq=1 Packet too big: mtu=1400" in large
        forged = stack.call("trace", "wan0", "red1", "--packet", "ipv6_src=2001:db8:1::99").stdout
        assert "does not forward packets from this source address" in " ".join(forged.split())
        assert " 0 received" in run("sh", "-c", "ip netns exec red1 ping -c1 -W1 2001:db8::2 || true")
        assert "only to the outside" in stack.json("trace", "red1", "2001:db8::2", code=2)["sentence"]
        view = stack.json("verify", "t")
        assert view["differences"] == []
        assert any("undecided" in cell["why"] for cell in view["cells"]), "the next hop is outside"
        assert [path["incoming"] for path in view["outside"] if path["address"] == RED6] == [False, True]
        assert "All is well" in stack.cli("status")
        stack.cli("destroy", "t", "--yes")
