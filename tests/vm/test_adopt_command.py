"""`adopt` takes over running VMs and `destroy` gives them back, while their traffic continues."""

from __future__ import annotations

import re
import sys
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.installed.sockets import accept, assert_echoes, connect, listen
from tests.support.vms.hypervisor import Nic
from tests.support.vms.libvirt_networks import start_network
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

GATEWAY, HOST, OUTSIDE = "192.168.122.1", "192.0.2.10", "192.0.2.1"
ADDRESSES = {"web": "192.168.122.20", "fixed": "192.168.122.254"}
MACS = {name: f"52:54:00:aa:00:0{number}" for number, name in enumerate([*ADDRESSES, "db", "late"])}
RESTORE_NAT = "systemctl restart libvirtd"
INTERVAL = min(scaled(0.1), 0.25)

DEFAULT = f"""
<network><name>default</name><forward mode='nat'/><bridge name='virbr0'/>
<domain name='lab.test' localOnly='yes'/>
<dns><txt name='note.lab.test' value='kept'/><host ip='192.0.2.77'><hostname>files</hostname></host></dns>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.100' end='192.168.122.109'/>
<host mac='{MACS["web"]}' name='www' ip='{ADDRESSES["web"]}'/></dhcp></ip></network>
"""
LAN = f"""
ip netns add lan; ip link add eth0 up type veth peer name eth0 netns lan
ip -n lan address add {OUTSIDE}/24 dev eth0; ip -n lan link set eth0 up
"""
OTHER_MACHINE = """
ip netns add box; ip link add box0 up master virbr0 type veth peer name eth0 netns box
ip -n box link set eth0 up
"""
ASK_FOR_A_LEASE = """
(sleep 2; busybox udhcpc -fqn -t 5 -i eth0 -s /bin/true) &
timeout 12 tcpdump -Z root -lnvi eth0 udp src port 67; wait
"""
OTHER_NAT = """
table ip own { chain out { type nat hook postrouting priority 100; ip saddr 172.17.0.0/16 masquerade; }; }
"""
BLOCK = "table ip own { chain c { type filter hook forward priority 0; ip saddr VM drop; }; }"
NAT_WITHOUT_IPTABLES = """
mount --bind /bin/true /usr/sbin/iptables
nft 'table ip libvirt { chain out { type nat hook postrouting priority 100
    iifname virbr0 oif eth0 masquerade; }; }'
"""
"""The kernel of `kernel-vm --built-uml` lacks the iptables extensions that libvirt's NAT needs."""


def start_default(host):
    host.run("sh", "-ec", f"{LAN} ip address add {HOST}/24 dev eth0; ip route add default via {OUTSIDE}")
    if not host.succeeds("iptables", "-A", "OUTPUT", "-m", "conntrack", "--ctstate", "NEW"):
        host.run("sh", "-ec", NAT_WITHOUT_IPTABLES)
    start_network(host, "default", DEFAULT)
    host.virsh("net-autostart", "default")


def boot(host, name, net="dhcp", kind="network", source="default", offload=True):
    host.define(name, Nic(MACS[name], net, kind, source, offload=offload))
    return host.boot(name)


def reaches(guest, *addresses):
    for address in addresses:
        until(lambda to=address: guest.succeeds(f"ping -c1 -W2 {to}"), f"a reply from {address}", scaled(60))


def address_of(guest):
    return re.search(r"inet ([0-9.]+)", guest.run("ip -4 address show eth0")[1])[1]


def start_pings(guest, *addresses):
    reaches(guest, *addresses)
    for address in addresses:
        guest.run(f"(ping -w 900 -i {INTERVAL} {address} >/pings-{address} 2>&1 &)")


def assert_short_pauses(guest, *addresses):
    for address in addresses:
        count = f"grep -c seq= /pings-{address}"
        so_far = int(guest.run(count)[1])
        until(lambda c=count, n=so_far: int(guest.run(c)[1]) > n, "the pings still get replies")
        numbers = sorted(
            map(int, re.findall(r"seq=(\d+) ", guest.run(f"grep -o 'seq=[0-9]* ' /pings-{address}")[1]))
        )
        pause = INTERVAL * max(later - earlier for earlier, later in pairwise([-1, *numbers]))
        print(f"the longest pause towards {address} was at most {pause:.1f} s")
        assert pause <= scaled(1)


def adopt(host, name, *options):
    return host.stack.cli("adopt", name, "--yes", "--output", str(host.directory / "adopted.yaml"), *options)


def warn_about_removal(host):
    return host.run("sh", "-ec", f"{sys.executable} -m vswitchctl.cli.uninstall warn-about-vms 2>&1")


def own_namespace(host):
    return Path(f"/proc/{host.machine.pid}/ns/net")


@pytest.mark.alone
@pytest.mark.both_datapaths
def test_three_vms_on_default_are_adopted_and_given_back(host, stack):
    start_default(host)
    guests = {"web": boot(host, "web"), "db": boot(host, "db")}
    guests["fixed"] = boot(host, "fixed", f"{ADDRESSES['fixed']}/24,{GATEWAY}")
    web, db, _ = guests.values()
    reaches(db, GATEWAY)
    peers = dict(zip(guests, (address_of(db), ADDRESSES["fixed"], ADDRESSES["web"]), strict=True))
    for name, guest in guests.items():
        start_pings(guest, peers[name], GATEWAY, OUTSIDE)
    web.run(f"(touch /sent; tail -f /sent | nc {peers['web']} 7 >/echoed &)")
    definitions = [host.virsh(command, "default") for command in ("net-dumpxml", "net-info")]
    assert "vswitchctl adopt default" in stack.cli("status")

    def assert_guests_talk(word):
        web.run(f"seq 30000 >>/sent; echo {word} >>/sent")
        until(lambda: web.succeeds(f"grep -q {word} /echoed"), "the connection between the guests works")

    with listen(host.machine.path("/run/netns/lan"), OUTSIDE, 9) as server:
        assert_guests_talk("before")
        web.run(f"(sleep 900 | nc {OUTSIDE} 9 &)")
        with accept(server):
            said = adopt(host, "default")
        assert f"cuts 1 open connection from web to {OUTSIDE}:9" in said
        assert [host.master(host.tap(name, MACS[name])) for name in guests] == ["", "", ""]
        assert said.count(" answers") == 3, said
        assert_guests_talk("adopted")
        assert db.succeeds("udhcpc -qn -s /lease")
        assert address_of(db) == peers["web"]
        reaches(db, "www", "fixed.lab.test", HOST)
        assert "192.0.2.77" in db.run("nslookup -type=a files")[1]
        assert "kept" in db.run("nslookup -type=txt note.lab.test")[1]
        assert "adopt" not in stack.cli("status")
        db.run(f"(sleep 900 | nc {OUTSIDE} 9 &)")
        with accept(server):
            said = stack.cli("destroy", "default", "--yes")
    assert "back to Linux bridge 'virbr0'" in said
    assert f"cuts 1 open connection from db to {OUTSIDE}:9" in said
    assert not re.search("unplugs|lost|disconnected|from web to db", said), said
    assert_guests_talk("returned")
    reaches(db, "www")
    for name, guest in guests.items():
        assert host.master(host.tap(name, MACS[name])) == "virbr0"
        assert_short_pauses(guest, peers[name], GATEWAY, OUTSIDE)
    assert definitions == [host.virsh(command, "default") for command in ("net-dumpxml", "net-info")]


def assert_forward_works_inside(host, guest):
    assert "inside" in guest.run(f"(echo inside; sleep {scaled(2)}) | timeout 20 nc {HOST} 7007")[1]
    for source in ("late", "host"):
        said = host.stack.cli("trace", source, HOST, "--tcp", "7007")
        assert "to the port of late" in said and "would carry a reply" in said, said


def test_a_later_vm_joins_and_the_commands_work_for_it(host, stack):
    start_default(host)
    adopt(host, "default")
    guest = boot(host, "late")
    reaches(guest, OUTSIDE, "late")
    address = address_of(guest)
    until(lambda: address in host.virsh("domifaddr", "late"), "libvirt knows the lease")
    with listen(own_namespace(host), GATEWAY, 9) as server:
        guest.run(f"(echo | nc {GATEWAY} 9 &)")
        with accept(server) as connection:
            assert connection.getpeername()[0] == address
    for command in (f"trace late {OUTSIDE}", "trace host late", "trace late host", "ping host late"):
        stack.cli(*command.split())
    assert "access.opened" not in stack.cli("events")
    assert RESTORE_NAT not in stack.call("destroy", "default").stdout

    text = (host.directory / "adopted.yaml").read_text()
    stack.apply_text(text.replace("  edge:\n", "  edge:\n    forwards: {port: 7007, to: 'default/late:7'}\n"))
    for client in (host.machine.path("/run/netns/lan"), own_namespace(host)):
        with connect(client, HOST, 7007, scaled(10)) as connection:
            assert_echoes(connection, "forwarded")
    assert_forward_works_inside(host, guest)
    assert "to the port of late" in stack.cli("trace", HOST, HOST, "--tcp", "7007")
    host.run("nft", "flush", "ruleset")
    assert_forward_works_inside(host, guest)
    assert not stack.get("/status")["problems"]
    assert RESTORE_NAT in stack.call("destroy", "default").stdout
    assert "NAT hides them" not in stack.call("doctor").stdout
    host.run("nft", BLOCK.replace("VM", address))
    reaches(guest, OUTSIDE)
    assert "NAT hides them" in " ".join(stack.call("doctor").stdout.split())
    stack.cli("acl", "add", "vms", "--from", "any", "--tcp", "80", "--action", "deny", "--yes")
    with pytest.raises(TimeoutError):
        connect(own_namespace(host), address, 80, 2).close()

    host.run("ip", "link", "set", "virbr0", "address", "52:54:00:00:00:99")
    until(lambda: "Correct the network's key 'adopted'" in stack.call("status").stdout, "status notices")
    stack.apply_text(text.replace("libvirt: default", "libvirt: Default"))
    until(lambda: "has no network 'Default'" in stack.call("status").stdout, "status notices the name")


def test_another_machine_on_the_bridge_gets_and_keeps_its_lease_from_libvirt(host, stack):
    start_default(host)
    adopt(host, "default")
    host.run("sh", "-ec", OTHER_MACHINE)
    until(lambda: re.search("box0.*forwarding", host.run("bridge", "link")), "the port forwards")
    # A NAK of the topology's service need not arrive first, so look at all replies.
    said = host.run("ip", "netns", "exec", "box", "sh", "-c", ASK_FOR_A_LEASE)
    assert "length 1: ACK" in said, said
    assert "NACK" not in said, said

    def address_of_db():
        return next(iter(re.findall(r"([\d.]+) .* db ", stack.cli("show", "addresses", "default"))), "")

    host.define("db", Nic(MACS["db"], "dhcp", "network", "default"))
    until(address_of_db, "the VM has an address")
    taken = address_of_db()
    host.run("ip", "-n", "box", "link", "set", "eth0", "address", "52:54:00:bb:00:01")
    host.run("ip", "netns", "exec", "box", "busybox", "udhcpc", "-fqn", "-t9", "-s/bin/true", "-r", taken)
    assert re.search(f"52:54:00:bb:00:01 .* {taken}/", host.virsh("net-dhcp-leases", "default"))
    host.virsh("start", "db", "--paused")
    until(lambda: address_of_db() not in ("", taken), "the VM yields the address")
    assert "also leased" not in stack.call("status").stdout
    text = (host.directory / "adopted.yaml").read_text()
    stack.apply_text(text.replace("addresses: {", f"addresses: {{db: {taken}, "))
    until(lambda: "also leased to 52:54:00:bb:00:01" in stack.call("status").stdout, "status notices")


def test_a_second_network_reaches_the_host_only_with_a_route_back(host, stack):
    start_default(host)
    adopt(host, "default")
    text = (host.directory / "adopted.yaml").read_text().replace("[default]", "[default, dmz]")
    text = text.replace("\nnetworks:\n", "\nnetworks:\n  dmz: {subnets: 10.5.0.0/24, gateway: 10.5.0.1}\n")
    node = "ns1: {kind: namespace, bridge: ovs-default, interfaces: {eth0: {network: dmz, ip: auto}}}"
    text = text.replace("\nnodes:\n", f"\nnodes:\n  {node}\n")
    said = stack.apply_text(text)
    assert re.search("ns1:eth0 → the LAN of network default .*not certain", said), said
    always = f"expect: {{always: [{{from: {{network: dmz}}, to: {{cidr: {HOST}/32}}}}]}}"
    file = host.directory / "asserted.yaml"
    file.write_text(text + always)
    assert "may lack a route" in stack.call("plan", str(file)).stderr
    until(lambda: re.search("virbr0 state forwarding", host.run("bridge", "link")), "the link forwards")
    assert host.answers(OUTSIDE)
    assert not host.pings(HOST)
    assert "no route back" in stack.cli("trace", "ns1", HOST, code=1)
    host.run("ip", "route", "add", "10.5.0.0/24", "via", "192.168.122.254")
    assert host.answers(HOST)
    stack.cli("trace", "ns1", HOST)


@pytest.mark.alone
def test_a_vm_waits_for_the_spanning_tree_even_if_the_daemon_crashes(host, stack):
    bridge = "ip link add br0 up type bridge forward_delay 800; ip link set eth0 master br0"
    host.run("sh", "-ec", f"{LAN} {bridge}; ip address add {HOST}/24 dev br0")
    guest = boot(host, "web", "192.0.2.21/24", "bridge", "br0")
    host.run("ip", "link", "set", "br0", "type", "bridge", "stp_state", "1")
    start_pings(guest, HOST, OUTSIDE)
    file = host.directory / "br0.yaml"
    file.write_text(stack.get("/vms:adoption?name=br0")["text"])
    stack.cli("apply", str(file), "--yes", "--no-wait")
    until(lambda: re.search("listening|learning", host.run("bridge", "link")), "the link waits")
    until(lambda: stack.get("/topologies:parts")[0]["is_awaited"], "the daemon waits too")
    assert not stack.get("/status")["problems"]
    stack.kill_daemon()
    stack.cli("up")
    stack.cli("apply", str(file), "--yes")
    assert host.master(host.tap("web", MACS["web"])) == ""
    stack.cli("ping", "host", "web")
    assert "access.opened" not in stack.cli("events")
    stack.cli("destroy", "br0", "--yes")
    assert_short_pauses(guest, HOST, OUTSIDE)
    assert host.links()["br0"]["linkinfo"]["info_data"]["stp_state"] == 1


def test_a_running_vm_learns_the_gateway_of_the_network_that_it_joins(host, stack):
    start_default(host)
    guest = boot(host, "web", f"{ADDRESSES['web']}/24,{GATEWAY}")
    reaches(guest, GATEWAY)
    former = host.links()["virbr0"]["address"]
    assert former in guest.run("ip neigh")[1]
    host.virsh("net-destroy", "default")
    host.virsh("net-undefine", "default")
    stack.apply_text(f"""
name: t
networks: {{vms: {{subnets: 192.168.122.0/24, gateway: {GATEWAY}, libvirt: default}}}}
routers: {{edge: {{networks: vms}}}}
nodes: {{br-t: {{kind: bridge}}}}
""")
    until(lambda: f"{GATEWAY} dev eth0 lladdr 02:" in guest.run("ip neigh")[1], "the idle guest is told")


def test_a_host_that_forwards_ports_itself_keeps_the_nat_of_libvirt(host, stack):
    start_default(host)
    host.run(
        "sh",
        "-ec",
        f"""
        iptables -t nat -A PREROUTING -p tcp --dport 7007 -j DNAT --to {ADDRESSES["web"]}:7
        iptables -I FORWARD -o virbr0 -j ACCEPT
    """,
    )
    reaches(boot(host, "web"), GATEWAY)
    with connect(host.machine.path("/run/netns/lan"), HOST, 7007) as connection:
        assert "leaves NAT to libvirt" in adopt(host, "default")
        assert host.master(host.tap("web", MACS["web"])) == ""
        assert_echoes(connection, "adopted")
        stack.cli("destroy", "default", "--yes", "--no-wait")
        stack.kill_daemon()
        stack.cli("up")
        until(lambda: host.master(host.tap("web", MACS["web"])) == "virbr0", "the VM is back")
        assert_echoes(connection, "returned")


def test_the_rules_of_the_hosts_owner_still_see_the_vms(host, stack):
    start_default(host)

    def notes():
        return " ".join(stack.get("/vms:adoption?name=default")["checks"])

    rule = "{ chain c { type filter hook prerouting priority 0; iifname vnet0 drop; }; }"
    for command, undo, expected in (
        ("ip rule add iif virbr0 prohibit", "ip rule delete iif virbr0", "routing rules"),
        (f"nft 'table inet own {rule}'", "nft delete table inet own", "firewall rules in inet own c"),
        (f"nft 'table ip libvirt_own {rule}'", "nft delete table libvirt_own", "rules in ip libvirt_own c"),
        (f"nft 'table bridge own {rule}'", "nft delete table bridge own", "such rules in bridge own c"),
        ("iptables -I LIBVIRT_FWO -i virbr0 -j DROP", "iptables -D LIBVIRT_FWO 1", "ip filter LIBVIRT_FWO"),
    ):
        host.run("sh", "-ec", command)
        assert expected in notes()
        host.run("sh", "-ec", undo)
    assert "rules" not in notes()
    block = ("FORWARD", "-s", "192.168.122.96/28", "-d", OUTSIDE, "-j", "DROP")
    host.run("iptables", "-I", *block)
    adopt(host, "default")
    # Without the daemon, libvirt serves the new VM, which must keep that address.
    stack.kill_daemon()
    guest = boot(host, "db")
    reaches(guest, GATEWAY)
    assert "not plugged" not in warn_about_removal(host)
    stack.cli("up")
    until(lambda: not host.master(host.tap("db", MACS["db"])), "the VM has joined")
    assert "not plugged" in warn_about_removal(host)
    assert "doubled" not in stack.call("doctor").stdout
    assert f"address {address_of(guest)} " in stack.cli("trace", "db", HOST)
    reaches(guest, HOST)
    assert not guest.succeeds(f"ping -c1 -W1 {OUTSIDE}")
    host.run("iptables", "-D", *block)
    reaches(guest, OUTSIDE)

    stack.cli("trace", "db", OUTSIDE)
    assert RESTORE_NAT not in stack.call("status").stdout
    host.run("nft", "flush", "ruleset")
    host.run("nft", OTHER_NAT)
    assert not guest.succeeds(f"ping -c1 -W1 {OUTSIDE}")
    until(lambda: RESTORE_NAT in stack.call("status").stdout, "status notices the missing NAT")
    traced = stack.call("trace", "db", OUTSIDE)
    assert traced.returncode and RESTORE_NAT in traced.stdout
    stack.cli("trace", "db", HOST)
    host.run("nft", OTHER_NAT.replace("172.17.0.0", "192.168.0.0"))
    reaches(guest, OUTSIDE)
    until(lambda: RESTORE_NAT not in stack.call("status").stdout, "status accepts the owner's NAT")

    host.run("sh", "-ec", f"{OTHER_MACHINE} ip -n box link set eth0 address {MACS['db']}")
    host.run("ip", "-n", "box", "address", "add", "192.168.122.9/24", "dev", "eth0")

    def notices_clone():
        host.succeeds("ip", "netns", "exec", "box", "ping", "-c1", "-W1", GATEWAY)
        return "doubled" in stack.call("status").stdout

    until(notices_clone, "status notices a real duplicate")


def test_a_bridged_vm_can_restart_without_the_daemon_and_give_its_address_away(host, stack):
    bridge = "ip link add br0 up type bridge; ip link set eth0 master br0"
    host.run("sh", "-ec", f"{LAN} {bridge}; ip address add {HOST}/24 dev br0")
    web = boot(host, "web", "192.0.2.21/24", "bridge", "br0")
    # With offloads, the userspace datapath has a veth device as the port, which outlives the VM.
    boot(host, "db", "192.0.2.22/24", "bridge", "br0", offload=False)
    assert adopt(host, "br0").count(" answers") == 2
    stack.kill_daemon()
    host.virsh("destroy", "db")
    db = host.boot("db")
    assert host.master(host.tap("db", MACS["db"])) == "br0"
    assert "restarted" in db.run(f"(echo restarted; sleep {scaled(2)}) | timeout 20 nc 192.0.2.21 7")[1]
    reaches(web, "192.0.2.22")
    stack.cli("up")
    until(lambda: not host.master(host.tap("db", MACS["db"])), "the VM is plugged again")
    reaches(db, "192.0.2.21")
    stack.cli("trace", "web", "db")
    stack.cli("verify")
    web.run("ip address flush eth0; ip address add 192.0.2.23/24 dev eth0")
    host.run("ip", "-n", "lan", "address", "add", "192.0.2.21/24", "dev", "eth0")
    reaches(db, "192.0.2.21", "192.0.2.23")
    until(lambda: "write 192.0.2.23 in the file" in stack.call("status").stdout, "status has the remedy")


def test_a_bridge_that_borrows_the_mac_address_of_a_vms_port_gets_a_remedy(host, stack):
    host.run("sh", "-ec", f"ip link add br0 up type bridge; ip address add {HOST}/24 dev br0")
    guest = boot(host, "web", "192.0.2.21/24", "bridge", "br0")
    start_pings(guest, HOST)
    notes = "\n".join(stack.get("/vms:adoption?name=br0")["checks"])
    host.run("sh", "-ec", re.search("first run: (.*)", notes)[1])
    adopt(host, "br0")
    stack.cli("destroy", "br0", "--yes")
    assert_short_pauses(guest, HOST)
