"""Probes between real guests, which run no agent: joined by name, on a trunk, and adopted."""

import time

import pytest

from tests.support.scenarios.probes import probed
from tests.support.vms.adoption import GATEWAY, HOST, OUTSIDE, connect_to_lan, reaches, start_default
from tests.support.vms.hypervisor import Nic
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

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

DUAL_STACK = """
name: t
networks:
  lan:
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    libvirt: true
    addresses: {web: [10.1.0.10, "fd00:1::10"], db: [10.1.0.20, "fd00:1::20"]}
nodes:
  br: {kind: bridge}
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
    assert_says(probed(stack, "web", nic, 80), "silent", "10.2.0.254, either as a wrong gateway")
    # A source that is still resolving its gateway may not ask again while the probe watches it.
    assert probed(stack, nic, "web", 80)["guest"] == nic
    db.run("ip link set eth0 arp off; ip link set eth0 arp on")
    assert_says(probed(stack, nic, "web", 80), "unknown", "10.2.0.254, either as a wrong gateway")
    failed = stack.call("verify", "t", "--probe", "--vms", "--from", "web")
    assert failed.returncode == 1 and "10.2.0.254" in failed.stderr, failed
    assert "no reply" in stack.cli("ping", "web", nic, "--timeout", "1", code=1)
    # The guest would restore a deleted default route.
    db.run("ip route replace default dev lo; ip link set eth0 arp off; ip link set eth0 arp on")
    assert_says(probed(stack, "web", nic, 80), "silent", "also to an echo request")
    db.run("ip address add 10.2.0.20/8 dev eth0")
    assert_says(probed(stack, "web", nic, 80), "wrong-mask", "its mask is too wide")
    assert "SYN_RECV" not in db.run("netstat -tan")[1] + web.run("netstat -tan")[1]


def test_the_health_of_a_guest_neither_delays_nor_stops_a_probe(host, stack):
    stack.apply_text(DUAL_STACK)
    host.define("web", Nic(WEB, "10.1.0.10/24", "network", "lan"))
    host.define("db", Nic(DB, "10.1.0.20/24", "network", "lan"))
    web, db = host.boot("web"), host.boot("db")
    reaches(web, "10.1.0.20")

    def await_health(words):
        until(lambda: words in stack.call("trace", "web", "db").stdout, words)

    def timed(outcome, words):
        start = time.monotonic()
        assert_says(result := probed(stack, "web", "db", 80), outcome, words)
        print(f"{(seconds := time.monotonic() - start):.2f} s: {result['sentence']}")
        return seconds

    # Neither guest has its IPv6 address, so every health check waits in vain.
    db.run("echo 8 >/proc/sys/net/ipv4/conf/all/arp_ignore")
    await_health("or has a firewall that drops ARP")
    assert timed("answered", "a service listens") < scaled(1)
    assert "3 pings, 0 lost" in stack.cli("ping", "web", "db")
    assert_says(probed(stack, "db", "web"), "unknown", "health check found that VM db")
    db.run("echo 0 >/proc/sys/net/ipv4/conf/all/arp_ignore")

    db.run("ip address add 10.1.0.21/32 dev eth0; ip address delete 10.1.0.20/24 dev eth0")
    await_health("uses the wrong address")
    assert timed("silent", "uses the wrong address 10.1.0.21") < scaled(5)
    assert_says(probed(stack, "db", "web", 80), "unknown", "uses the wrong address 10.1.0.21")
    db.run("ip address add 10.1.0.20/24 dev eth0")
    timed("answered", "a service listens")

    host.virsh("suspend", "db")
    until(lambda: "VM db is paused" in stack.call("trace", "db", "web", "--send").stderr, "the refusal")
    assert timed("unknown", "VM db is paused") < scaled(5)
    pinged = stack.call("ping", "db", "web")
    assert pinged.returncode and "VM db is paused" in pinged.stdout + pinged.stderr, pinged
    verified = stack.call("verify", "t", "--probe", "--vms", "--from", "db")
    assert "over IPv6, VM db is paused" in verified.stdout, verified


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
    stack.cli("acl", "add", "vms", "--from", "default/db", "--action", "deny", "--yes")
    said = stack.cli("verify", "--probe", "--vms", "--from", "db")
    assert "0 probes" in said and "No probe was sent from or to db, because" in said, said
