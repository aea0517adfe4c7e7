"""Adopted VMs reach each other at the host's address, unless a rule denies it."""

import os
import signal
import socket
import time
from contextlib import suppress
from itertools import count, islice
from pathlib import Path

import pytest

from openflow_apps.switching.host_replies import MAX_FLOWS
from tests.support.installed.sockets import accept, assert_echoes, listen, open_socket
from tests.support.vms.adoption import GATEWAY, HOST, fetch, reaches, start_default
from tests.support.vms.hypervisor import Nic
from tests.support.waiting import until
from vswitchctl.drivers.processes.pidfile import wait_exit
from vswitchctl.pipeline.tables import HOST_REPLIES
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.both_datapaths

WEB, OTHER = "192.168.122.20", "192.168.122.21"
MACS = {"web": "52:54:00:aa:00:01", "other": "52:54:00:aa:00:02"}
DEFAULT = f"""
<network><name>default</name><forward mode='nat'/><bridge name='virbr0'/>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.100' end='192.168.122.109'/>
<host mac='{MACS["web"]}' ip='{WEB}'/><host mac='{MACS["other"]}' ip='{OTHER}'/></dhcp></ip></network>
"""
OWN_NAT = f"""
table ip own {{
  chain in {{ type nat hook prerouting priority -100
    ip daddr {HOST} meta l4proto {{ tcp, udp }} th dport {{ 8080, 8081 }} dnat to {WEB}:80; }}
  chain out {{ type nat hook postrouting priority 100
    meta l4proto tcp ct original proto-dst 8081 masquerade; }}
  chain through {{ type filter hook forward priority 0; ct state invalid drop; }}
}}
"""
BYSTANDER = """
ip link add stays up type veth peer name bystander; ip link set bystander up; ip link set stays master virbr0
nft 'table bridge bystander { counter seen {}; chain out { type filter hook output priority 0
    oifname stays meta l4proto tcp counter name seen; }; }'
"""
STAYER = f"""
ip netns add web; ip link add stays up type veth peer name eth0 netns web; ip link set stays master virbr0
ip -n web address add {WEB}/24 dev eth0; ip -n web link set eth0 up; ip -n web route add default via {GATEWAY}
nft 'table ip own {{ map ends {{ type inet_service : ipv4_addr . inet_service
    elements = {{ 8080 : {WEB} . 80 }}; }}
    chain in {{ type nat hook prerouting priority -100; dnat ip addr . port to udp dport map @ends; }}; }}'
"""


def start_guests(host):
    start_default(host, DEFAULT)
    guests = []
    for name, mac in MACS.items():
        host.define(name, Nic(mac, "dhcp", "network", "default"))
        guests.append(host.boot(name))
    for guest in guests:
        reaches(guest, GATEWAY)
    return guests


def adopt(host, *options):
    file = host.directory / "adopted.yaml"
    said = host.stack.cli("adopt", "default", "--yes", "--output", str(file), *options)
    assert "port forward in its place" not in said
    return file.read_text()


def set_br_netfilter(host, value):
    host.succeeds("modprobe", "br_netfilter")
    host.run("sysctl", f"net.bridge.bridge-nf-call-iptables={value}")


def gets_page(guest, address):
    return guest.run(f"timeout {scaled(3):.0f} wget -qO- http://{address}/")[1] == "web"


def deny_other(stack):
    stack.cli("acl", "add", "vms", "--from", "default/other", "--tcp", "80", "--action", "deny", "--yes")


def test_a_denied_vm_cannot_use_a_port_forward(host, stack):
    web, other = start_guests(host)
    forward = "  edge:\n    forwards: {port: 8080, to: 'default/web:80'}\n"
    stack.apply_text(adopt(host).replace("  edge:\n", forward))
    published = f"{HOST}:8080"
    until(lambda: gets_page(other, published), "the forward works for a sibling")
    deny_other(stack)
    assert not gets_page(other, WEB)
    assert not gets_page(other, published)
    assert gets_page(web, published)
    assert fetch(host, published, "lan") == fetch(host, published) == "web"
    traced = stack.json("trace", "other", HOST, "--tcp", "8080", code=2)
    assert "blocked by acl vms rule 1" in traced["sentence"]
    stack.cli("trace", "web", HOST, "--tcp", "8080")
    stack.cli("verify")
    # The denial also knows the VM by its MAC address.
    other.run("killall udhcpc; ip address flush eth0; ip address add 192.168.122.9/24 dev eth0")
    other.run(f"ip route add default via {GATEWAY}")
    reaches(other, HOST)
    assert not gets_page(other, published)


def test_a_dnat_rule_of_the_host_still_leads_from_one_vm_to_another(host, stack):
    web, other = start_guests(host)
    set_br_netfilter(host, 1)
    host.run("nft", OWN_NAT)

    def assert_all_paths_work():
        for address in (f"{HOST}:8080", f"{HOST}:8081", WEB):
            until(lambda to=address: gets_page(other, to), f"a page from {address}", scaled(20))

    assert_all_paths_work()
    adopt(host)
    assert_all_paths_work()
    assert f"{OTHER}:" in web.run("netstat -tn")[1]
    assert not stack.get("/status")["problems"]
    deny_other(stack)
    assert not gets_page(other, f"{HOST}:8080")


def test_the_hosts_rules_for_bridges_hold_for_adopted_vms(host, stack):
    web, other = start_guests(host)
    set_br_netfilter(host, 1)
    host.run("nft", OWN_NAT)

    def set_bridge_chain(hook, body):
        chain = f"chain own {{ type filter hook {hook} priority -10; {body}; }}"
        host.run("nft", f"table bridge own; delete table bridge own; table bridge own {{ {chain}; }}")

    def pings_host(guest):
        return guest.succeeds(f"ping -c1 -W{scaled(1):.0f} {HOST}")

    def warns():
        status = stack.call("status")  # The rules between the VMs are a problem too.
        return "DNAT rules do not lead from one adopted VM in virbr0" in status.stdout

    set_bridge_chain("input", f"ip saddr {OTHER} ip daddr {HOST} drop")
    host.run("nft", "add rule ip own through udp dport 7 jump { drop; }")  # nft has no JSON for this chain.
    adopt(host, "--accept", "firewall-bypassed")
    reaches(web, HOST)
    assert not pings_host(other)
    for hook, body in (
        ("input", "policy drop"),
        ("input", f"ip saddr {OTHER} jump {{ drop; }}"),
        ("prerouting", f'iifname != "vnet9" ether saddr {MACS["other"]} meta l4proto icmp drop'),
    ):
        # A network filter of libvirt has such a rule for a VM that has stayed in its bridge.
        set_bridge_chain("prerouting", 'iifname "vnet*" drop')
        until(lambda: gets_page(other, f"{HOST}:8080"), "the DNAT rule works", scaled(20))
        assert pings_host(other)
        assert not warns()
        set_bridge_chain(hook, body)
        until(lambda: not list_static_macs(host), "the daemon has noticed the rule", scaled(20))
        assert not pings_host(other)
        until(warns, "status warns of the lost path")
    assert pings_host(web)
    set_bridge_chain("forward", "policy accept")
    until(lambda: list_static_macs(host), "the daemon has noticed that no rule is left", scaled(20))
    set_bridge_chain("forward", f"ip saddr {OTHER} drop")
    until(lambda: not list_static_macs(host), "the daemon has noticed the rule", scaled(20))
    host.run("nft", "delete table ip own")
    until(lambda: not warns(), "the warning ends with the DNAT rule", scaled(20))


def test_rules_for_ports_and_rules_of_a_time_without_the_daemon_hold(host, stack, datapath):
    start_default(host, DEFAULT)
    set_br_netfilter(host, 1)
    add_namespaces(host, adopt(host), {"other": OTHER})

    def pings_host():
        return host.succeeds("ip", "netns", "exec", "other", "ping", "-c1", f"-W{scaled(1):.0f}", HOST)

    def assert_is_handed_over():
        until(lambda: list_static_macs(host), "the filter takes the packets", scaled(20))
        until(pings_host, "the host replies")

    assert_is_handed_over()
    pid = stack.daemon_pid()
    os.kill(pid, signal.SIGTERM)
    assert wait_exit(pid, scaled(20))
    until(pings_host, "the host replies without the daemon")
    host.run("nft", "table bridge own { chain own { type filter hook input priority 0; policy drop; }; }")
    assert not pings_host()
    host.run("nft", "delete table bridge own")
    stack.cli("up")
    assert_is_handed_over()
    if datapath == "netdev":  # User Mode Linux has no iptables.
        rule = ["INPUT", "-p", "icmp", "-m", "physdev", "--physdev-is-in", "-j", "DROP"]
        host.run("iptables", "-I", *rule)
        until(lambda: not pings_host(), "the rule holds", scaled(20))
        host.run("iptables", "-D", *rule)
        assert_is_handed_over()


@pytest.mark.userspace_only
def test_a_dnat_rule_leads_past_no_filter_of_a_machine_that_has_stayed(host, stack):
    start_default(host, DEFAULT)
    set_br_netfilter(host, 1)
    host.run("sh", "-ec", STAYER)
    add_namespaces(host, adopt(host), {"other": OTHER})

    def arrives():
        with open_udp(host, "web") as server, open_udp(host, "other") as client, suppress(TimeoutError):
            server.bind(("", 80))
            client.sendto(b"log", (HOST, 8080))
            return server.recv(10) == b"log"
        return False

    def warns():
        return "DNAT rules do not lead from one adopted VM in virbr0" in stack.cli("status")

    for program, rule in (
        ("iptables", "FORWARD -m physdev --physdev-out stays --physdev-is-bridged -p udp -j DROP"),
        ("ebtables -t nat", f"POSTROUTING -o stays -p IPv4 --ip-proto udp -s ! {read_mac(host)} -j DROP"),
    ):
        until(lambda: list_static_macs(host) and arrives(), "the DNAT rule works", scaled(30))
        host.run("sh", "-c", f"{program} -I {rule}")
        until(lambda: not arrives(), f"the rule of {program} holds", scaled(20))
        until(warns, "status warns although the target is in a map")
        assert rule.split()[0] in stack.cli("status")
        host.run("sh", "-c", f"{program} -D {rule}")
    host.run("iptables", "-I", "INPUT", "-m", "physdev", "--physdev-is-in", "-j", "ACCEPT")
    until(lambda: warns() and not list_static_macs(host), "the filter yields to that rule", scaled(20))
    host.run("nft", f"flush chain ip own in; add rule ip own in iifname eth9 udp dport 80 dnat to {WEB}")
    until(lambda: not warns(), "a rule for another device is no reason to warn", scaled(20))


@pytest.mark.userspace_only
def test_adopt_refuses_vms_that_a_rule_selects_by_their_port(host, stack):
    start_default(host, DEFAULT)
    set_br_netfilter(host, 1)
    host.define("web", Nic(MACS["web"], "dhcp", "network", "default"))
    file = host.directory / "adopted.yaml"

    def assert_is_refused(port):
        rule = ["INPUT", "-p", "icmp", "-m", "physdev", "--physdev-in", port, "-j", "DROP"]
        host.run("iptables", "-I", *rule)
        said = stack.call("adopt", "default", "--yes", "--output", str(file)).stderr
        assert f"chain ip filter INPUT selects VMs by the bridge port '{port.replace('+', '*')}'" in said
        assert not file.exists()
        host.run("iptables", "-D", *rule)

    assert_is_refused("vnet+")  # The VM would get such a port when it starts.
    reaches(host.boot("web"), GATEWAY)
    tap = host.tap("web", MACS["web"])
    until(lambda: tap in stack.cli("vm", "list", "--json"), "the daemon knows the device")
    assert_is_refused(tap)
    assert host.master(tap) == "virbr0"
    adopt(host)
    assert not host.master(tap)


def read_mac(host):
    return host.run("cat", "/sys/class/net/virbr0/address").strip()


def test_adoption_keeps_the_connections_that_are_open_through_a_dnat_rule(host, stack):
    web, other = start_guests(host)
    set_br_netfilter(host, 1)
    host.run("nft", OWN_NAT)
    # Only the server sends, so the switch cannot learn from a packet of the client.
    web.run("killall httpd; echo 'while echo line; do usleep 200000; done' >/lines")
    web.run("(nc -ll -p 80 -e sh /lines &); sleep 1")
    ports = 8080, 8081
    for port in ports:
        other.run(f"touch /{port}; (nc {HOST} {port} -e dd of=/{port} bs=1 2>/dev/null &)")

    def count_lines(port):
        return int(other.run(f"wc -l </{port}")[1])

    def assert_lines_arrive():
        for port in ports:
            goal = count_lines(port) + 3
            until(lambda at=port, goal=goal: count_lines(at) >= goal, f"lines from port {port}", scaled(15))

    assert_lines_arrive()
    other.run(f"timeout 1 nslookup -port=8080 name {HOST}")  # This leaves a UDP connection.
    adopt(host)
    assert_lines_arrive()
    flows = stack.ofctl("dump-flows", "ovs-default", f"table={HOST_REPLIES.id}").splitlines()
    assert any("udp" in flow and f"nw_src={WEB},nw_dst={OTHER},tp_src=80," in flow for flow in flows)
    stack.cli("destroy", "default", "--yes")
    assert_lines_arrive()


def list_static_macs(host):
    entries = host.run("bridge", "fdb", "show", "br", "virbr0").splitlines()
    return {entry.split()[0] for entry in entries if "static" in entry and " vlan " not in entry}


def count_flooded_segments(host, guest, port):
    """Let the host talk to a guest for longer than the ageing time, and count what a bystander sees of it."""
    with listen(Path(f"/proc/{host.machine.pid}/ns/net"), GATEWAY, port) as listener:
        guest.run(f"(nc {GATEWAY} {port} -e cat &)")
        with accept(listener) as connection:
            before = read_bystanders_counter(host)
            for _ in range(15):
                assert_echoes(connection, "secret")
                time.sleep(0.2)
            return read_bystanders_counter(host) - before


def read_bystanders_counter(host):
    return int(host.run("nft", "list counter bridge bystander seen").split("packets")[1].split()[0])


def test_the_hosts_packets_for_an_adopted_vm_are_not_flooded(host, stack):
    web, other = start_guests(host)
    set_br_netfilter(host, 1)
    host.run("sh", "-ec", BYSTANDER)
    adopt(host)
    host.run("ip", "link", "set", "virbr0", "type", "bridge", "ageing_time", "100")
    until(lambda: host.succeeds("sh", "-c", "bridge link show dev stays | grep forwarding"), "it forwards")
    assert count_flooded_segments(host, other, 7000) == 0
    assert list_static_macs(host) == set(MACS.values())

    host.virsh("destroy", "other")
    until(lambda: list_static_macs(host) == {MACS["web"]}, "the entry of the stopped VM is gone")
    other = host.boot("other")
    reaches(other, GATEWAY)
    until(lambda: list_static_macs(host) == set(MACS.values()), "the restarted VM has its entry")
    assert count_flooded_segments(host, other, 7001) == 0

    # Without the daemon, the entry must follow the VM into the Linux bridge.
    stack.kill_daemon()
    host.virsh("destroy", "other")
    other = host.boot("other")
    reaches(other, GATEWAY)
    stack.cli("up")
    until(lambda: not host.master(host.tap("other", MACS["other"])), "the VM is plugged again")
    until(lambda: list_static_macs(host) == set(MACS.values()), "the entry is on the link again")
    assert count_flooded_segments(host, other, 7002) == 0

    # The bridge must still learn an address that the topology does not know.
    web.run("killall udhcpc; ip link set eth0 down; ip link set eth0 address 52:54:00:aa:00:09 up")
    host.run("ip", "neighbour", "flush", "dev", "virbr0")
    reaches(web, GATEWAY)
    assert count_flooded_segments(host, web, 7003) == 0

    stack.cli("destroy", "default", "--yes")
    reaches(other, GATEWAY)
    assert not list_static_macs(host)


def add_namespaces(host, text, addresses):
    """Add endpoints to the adopted network whose sockets the test can hold."""
    for name, address in addresses.items():
        nic = f"{{network: default, ip: {address}/24}}"
        node = f"  {name}: {{kind: namespace, bridge: ovs-default, interfaces: {{eth0: {nic}}}}}\n"
        text = text.replace("\nnodes:\n", f"\nnodes:\n{node}")
    host.stack.apply_text(text)
    for name in addresses:
        host.run("ip", "-n", name, "route", "replace", "default", "via", GATEWAY)


def open_udp(host, namespace):
    opened = open_socket(host.machine.path(f"/run/netns/{namespace}"), socket.SOCK_DGRAM)
    opened.settimeout(scaled(1))
    return opened


def test_replies_return_through_the_host_for_a_limited_number_of_connections(host, stack):
    start_default(host, DEFAULT)
    set_br_netfilter(host, 0)
    host.run("nft", OWN_NAT)
    add_namespaces(host, adopt(host), {"web": WEB, "other": OTHER, "noisy": "192.168.122.22"})
    set_br_netfilter(host, 1)  # Docker starts after the daemon.

    client_ports = count(40000)  # Two exchanges with the same port would have the same replies.

    def is_echoed(size, to=(HOST, 8080)):
        with open_udp(host, "web") as server, open_udp(host, "other") as client, suppress(TimeoutError):
            server.bind(("", 80))
            client.bind(("", next(client_ports)))
            client.connect(to)
            client.send(bytes(size))
            server.sendto(*server.recvfrom(size))
            return len(client.recv(size)) == size
        return False

    def count_noisy_flows():
        return stack.ofctl("dump-flows", "ovs-default", f"table={HOST_REPLIES.id}").count("=192.168.122.22")

    until(lambda: is_echoed(10), "a datagram gets its reply")
    assert is_echoed(2900)
    for _ in range(50):  # The datapath's flows for direct connections must not take the other replies.
        assert is_echoed(10, (WEB, 80))
        assert is_echoed(10)
    with open_udp(host, "noisy") as noisy:
        ports = iter(range(1, 65536))

        def has_filled_its_share():
            for port in islice(ports, 512):
                noisy.sendto(b"", (WEB, port))
            return count_noisy_flows() >= MAX_FLOWS

        host.run("ip", "-n", "noisy", "route", "add", WEB, "via", GATEWAY)
        host.run("ip", "netns", "exec", "noisy", "sysctl", "net.ipv4.conf.eth0.accept_redirects=0")
        until(has_filled_its_share, "the switch has learned all that it may", scaled(60))
        has_filled_its_share()
    assert is_echoed(10)
    assert count_noisy_flows() == MAX_FLOWS
