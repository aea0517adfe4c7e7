"""Probes between real guests, which run no agent: joined by name, on a trunk, and adopted."""

from __future__ import annotations

import pytest

from tests.support.scenarios.probes import probed
from tests.support.vms.adoption import GATEWAY, HOST, OUTSIDE, connect_to_lan, reaches, start_default
from tests.support.vms.hypervisor import Nic

WEB, DB = "52:54:00:aa:00:01", "52:54:00:aa:00:02"

SITE = f"""
name: t
networks:
  front: {{subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true, addresses: {{web: 10.1.0.10}}}}
  back: {{subnets: 10.2.0.0/24, gateway: 10.2.0.1}}
  tagged: {{subnets: 10.3.0.0/24}}
routers:
  edge: {{networks: [front, back], through_host: true, forwards: [{{port: 8080, to: "front/web:80"}}]}}
nodes:
  br: {{kind: bridge}}
  db:
    kind: vm
    domain: db
    bridge: br
    interfaces:
      "{DB}": {{network: back, ip: 10.2.0.20/24}}
      "{DB}.7": {{network: tagged, ip: 10.3.0.20/24}}
  peer: {{kind: namespace, bridge: br, interfaces: {{eth0: {{network: tagged, ip: 10.3.0.30/24}}}}}}
"""

DEFAULT = f"""
<network><name>default</name><forward mode='nat'/><bridge name='virbr0'/>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.100' end='192.168.122.109'/></dhcp></ip>
</network>
"""


def assert_says(result, outcome, words):
    assert result["outcome"] == outcome and words in result["sentence"], result


@pytest.mark.both_datapaths
def test_the_faults_of_two_guests(host, stack):
    connect_to_lan(host)
    host.run("ip", "netns", "exec", "lan", "ethtool", "-K", "eth0", "tx", "off")
    stack.apply_text(SITE)
    host.define("web", Nic(WEB, "10.1.0.10/24,10.1.0.1", "network", "front"))
    host.define("db", Nic(DB, "10.2.0.20/24,10.2.0.1"))
    web, db = host.boot("web"), host.boot("db")
    db.run(
        "ip link add link eth0 name v7 type vlan id 7; ip address add 10.3.0.20/24 dev v7; ip link set v7 up"
    )
    reaches(web, "10.2.0.20", OUTSIDE)
    reaches(db, "10.3.0.30")
    nic, vlan = f"db:{DB}", f"db:{DB}.7"

    print(told := stack.cli("trace", "web", nic, "--tcp", "80", "--send"))
    assert "a service listens on port 80 of db" in told
    assert_says(probed(stack, "web", nic, 81), "refused", "in db, run: ss -ltn")
    assert_says(probed(stack, "peer", vlan, 80), "answered", f"port 80 of {vlan}")
    assert_says(probed(stack, vlan, "peer", 80), "refused", "peer:eth0 refuses")
    assert_says(probed(stack, "web", OUTSIDE, 80), "refused", OUTSIDE)
    assert_says(probed(stack, "web", OUTSIDE, size=1500), "answered", "1500 bytes")
    assert_says(probed(stack, nic, HOST, 8080), "answered", "port 80 of web")
    assert_says(probed(stack, "web", "198.51.100.9", 80), "unanswered", "left through edge-exit")
    assert "3 pings, 0 lost" in stack.cli("ping", "web", nic)
    assert "4 replied" in stack.call("ping", "--all", "--timeout", "1").stdout
    assert "0 probes" in stack.cli("verify", "t", "--probe")
    assert "8 probes: 8 answered" in stack.cli("verify", "t", "--probe", "--vms")
    assert "2 probes: 2 answered" in stack.cli("verify", "t", "--probe", "--vms", "--from", "front/web")

    db.run("ip link set eth0 mtu 1300")
    assert "MTU" in probed(stack, "web", nic, size=1500)["sentence"]
    db.run("ip link set eth0 mtu 1500; ip route replace default via 10.2.0.254")
    assert_says(probed(stack, "web", nic, 80), "wrong-gateway", "10.2.0.254")
    # A source that is still resolving its gateway may not ask again while the probe watches it.
    assert probed(stack, nic, "web", 80)["guest"] == nic
    db.run("ip link set eth0 arp off; ip link set eth0 arp on")
    assert_says(probed(stack, nic, "web", 80), "wrong-gateway", "in db, run: ip route get 10.1.0.10")
    failed = stack.call("verify", "t", "--probe", "--vms", "--from", "web")
    assert failed.returncode == 1 and "10.2.0.254" in failed.stderr, failed
    assert "no reply" in stack.cli("ping", "web", nic, "--timeout", "1", code=1)
    # The guest would restore a deleted default route.
    db.run("ip route replace default dev lo; ip link set eth0 arp off; ip link set eth0 arp on")
    assert_says(probed(stack, "web", nic, 80), "silent", "also to an echo request")
    db.run("ip address add 10.2.0.20/8 dev eth0")
    assert_says(probed(stack, "web", nic, 80), "wrong-mask", "its mask is too wide")
    assert "SYN_RECV" not in db.run("netstat -tan")[1] + web.run("netstat -tan")[1]


@pytest.mark.both_datapaths
def test_adopted_guests(host, stack):
    start_default(host, DEFAULT)
    host.define("web", Nic(WEB, "dhcp", "network", "default", offload=True))
    host.define("db", Nic(DB, "dhcp", "network", "default", offload=True))
    for guest in (host.boot("web"), host.boot("db")):
        reaches(guest, OUTSIDE)
    stack.cli("adopt", "default", "--yes", "--output", str(host.directory / "adopted.yaml"))
    assert_says(probed(stack, "web", "db", 80), "answered", "port 80 of db")
    assert_says(probed(stack, "web", "db", 81), "refused", "in db, run")
    assert_says(probed(stack, "web", GATEWAY, 53), "answered", f"port 53 of {GATEWAY}")
    assert_says(probed(stack, "web", OUTSIDE, 80), "refused", OUTSIDE)
    assert_says(probed(stack, "web", "198.51.100.9"), "unanswered", "nothing came back")
    assert_says(probed(stack, "web", "192.168.122.77", 80), "unanswered", "no machine answers")
    for to in ("db", "host"):
        assert "3 pings, 0 lost" in stack.cli("ping", "web", to)
    assert "4 probes: 4 answered" in stack.cli("verify", "--probe", "--vms")
