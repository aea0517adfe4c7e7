"""`adopt` moves running VMs and `destroy` gives them back, while libvirt serves them as before."""

import re
import sys
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.installed.sockets import accept, assert_echoes, connect, listen
from tests.support.vms.adoption import (
    GATEWAY,
    HOST,
    LAN,
    OUTSIDE,
    address_of,
    fetch,
    install_hooks,
    reaches,
    start_default,
)
from tests.support.vms.hypervisor import Nic
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

ADDRESSES = {"web": "192.168.122.20", "fixed": "192.168.122.254"}
MACS = {name: f"52:54:00:aa:00:0{number}" for number, name in enumerate([*ADDRESSES, "db", "late"])}
RESTORE_NAT = "systemctl restart libvirtd"
INTERVAL = min(scaled(0.1), 0.25)
DENY_ECHO = ("acl", "add", "vms", "--from", "any", "--tcp", "7", "--action", "deny", "--yes")

DEFAULT = f"""
<network xmlns:dnsmasq='http://libvirt.org/schemas/network/dnsmasq/1.0'>
<name>default</name><forward mode='nat'/><bridge name='virbr0'/>
<domain name='lab.test' localOnly='yes'/>
<dns><txt name='note.lab.test' value='kept'/><host ip='192.0.2.77'><hostname>files</hostname></host></dns>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.100' end='192.168.122.109'/>
<host mac='{MACS["web"]}' name='www' ip='{ADDRESSES["web"]}'/></dhcp></ip>
<route address='10.9.0.0' prefix='24' gateway='{ADDRESSES["web"]}'/>
<dnsmasq:options><dnsmasq:option value='dhcp-option=42,192.0.2.123'/></dnsmasq:options></network>
"""
OTHER_MACHINE = """
ip netns add box; ip link add box0 up master virbr0 type veth peer name eth0 netns box
ip -n box link set eth0 up
"""
OTHER_NAT = """
table ip own { chain out { type nat hook postrouting priority 100; ip saddr 172.17.0.0/16 masquerade; }; }
"""


def boot(host, name, net="dhcp", kind="network", source="default", offload=True, extra=""):
    host.define(name, Nic(MACS[name], net, kind, source, offload=offload, extra=extra))
    return host.boot(name)


def addresses_of(stack, name):
    (nic,) = next(vm for vm in stack.json("vm", "list") if vm["domain"] == name)["nics"]
    return nic["addresses"], nic["addresses_from"]


def publish(host, stack, target, port=7007):
    text = (host.directory / "adopted.yaml").read_text()
    return stack.apply_text(
        text.replace("  edge:\n", f"  edge:\n    forwards: {{port: {port}, to: '{target}'}}\n")
    )


def refusal_of(host, text):
    file = host.directory / "refused.yaml"
    file.write_text(text)
    done = host.stack.call("apply", str(file), "--yes", "--overwrite")
    assert done.returncode == 1
    return done.stderr


def is_open(host, address, port=7):
    return host.succeeds("sh", "-c", f"echo | timeout {scaled(1)} busybox nc {address} {port}")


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
    start_default(host, DEFAULT)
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

    def assert_connections_work(word):
        web.run(f"seq 30000 >>/sent; echo {word} >>/sent")
        until(lambda: web.succeeds(f"grep -q {word} /echoed"), "the connection between the guests works")
        assert_echoes(to_outside, word)

    with listen(host.machine.path("/run/netns/lan"), OUTSIDE, 9) as server:
        db.run(f"(nc {OUTSIDE} 9 -e cat &)")
        with accept(server) as to_outside:
            assert_connections_work("before")
            said = adopt(host, "default", "--keep-nat")
            assert not re.search("cuts|warning", said), said
            assert [host.master(host.tap(name, MACS[name])) for name in guests] == ["", "", ""]
            assert said.count(" answers") == 3, said
            assert_connections_work("adopted")
            assert addresses_of(stack, "web") == ([f"{ADDRESSES['web']}/24"], "lease")
            assert addresses_of(stack, "fixed") == ([f"{ADDRESSES['fixed']}/24"], "arp")
            stack.cli("trace", "fixed", "web")
            assert db.succeeds("udhcpc -qn -s /lease")
            assert address_of(db) == peers["web"]
            reaches(db, "www", "www.lab.test", HOST)
            assert "kept" in db.run("nslookup -type=txt note.lab.test")[1]
            assert "adopt" not in stack.cli("status")
            publish(host, stack, "default/db:7")
            with connect(host.machine.path("/run/netns/lan"), HOST, 7007, scaled(10)) as forwarded:
                assert_echoes(forwarded, "forwarded")
            assert_connections_work("published")
            said = stack.cli("destroy", "default", "--yes")
            assert_connections_work("returned")
    assert "back to Linux bridge 'virbr0'" in said
    assert not re.search("unplugs|disconnected|from web to db", said), said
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
    start_default(host, DEFAULT)
    adopt(host, "default")
    assert not [device for device in host.links() if device.startswith("exit-")]
    guest = boot(host, "late")
    reaches(guest, OUTSIDE)
    address = address_of(guest)
    with listen(own_namespace(host), GATEWAY, 9) as server:
        guest.run(f"(echo | nc {GATEWAY} 9 &)")
        with accept(server) as connection:
            assert connection.getpeername()[0] == address
    for command in (f"trace late {OUTSIDE}", "trace host late", "trace late host", "ping host late"):
        stack.cli(*command.split())
    assert "access.opened" not in stack.cli("events")

    assert "firewall" not in publish(host, stack, "default/late:7")
    for client in (host.machine.path("/run/netns/lan"), own_namespace(host)):
        with connect(client, HOST, 7007, scaled(10)) as connection:
            assert_echoes(connection, "forwarded")
            assert (OUTSIDE if "lan" in str(client) else HOST) in guest.run("netstat -tn")[1]
    assert_forward_works_inside(host, guest)
    assert "to the port of late" in stack.cli("trace", HOST, HOST, "--tcp", "7007")
    assert is_open(host, address)
    for command in ("trace host late --tcp 7", f"trace late {OUTSIDE} --tcp 7", "verify"):
        stack.cli(*command.split())
    assert not stack.get("/status")["problems"]

    # The owner's rules see the VM, even if it sends its packets to the router's MAC address.
    host.run("iptables", "-I", "FORWARD", "-s", address, "-j", "DROP")
    assert not guest.succeeds(f"ping -c1 -W1 {OUTSIDE}")
    router = next(
        entry["mac"] for entry in stack.json("macs") if entry["network"] == "default" and not entry["bridge"]
    )
    guest.run(f"arp -s {GATEWAY} {router}")
    assert not guest.succeeds(f"ping -c1 -W1 {OUTSIDE}")
    guest.run(f"arp -d {GATEWAY}")
    stack.cli(*DENY_ECHO)
    assert not is_open(host, address)
    assert fetch(host, address) == "late"

    text = (host.directory / "adopted.yaml").read_text()
    stack.apply_text(
        text.replace(
            "    libvirt: default\n", "    libvirt: default\n    addresses: {late: 192.168.122.40}\n"
        )
    )
    guest.run("ip address flush eth0; udhcpc -qn -s /lease")
    assert address_of(guest) == "192.168.122.40"
    stack.apply_text(text.replace("libvirt: default", "libvirt: Default"))
    until(lambda: "has no network 'Default'" in stack.call("status").stdout, "status notices the name")
    assert host.master(host.tap("late", MACS["late"])) == "virbr0"


def test_declaring_an_adopted_nic_changes_only_its_settings(host, stack):
    start_default(host, DEFAULT)
    reaches(boot(host, "web"), GATEWAY)
    adopt(host, "default")
    joined = (host.directory / "adopted.yaml").read_text() + "qos: {slow: {max_rate: {in: 50mbit}}}\n"
    file = host.directory / "changed.yaml"
    leased = f"{ADDRESSES['web']}/24"
    for ip, source in (("", "lease"), (f", ip: {leased}", "topology")):
        nic = f"'{MACS['web']}': {{network: default, acls: vms, port_security: false, qos: slow{ip}}}"
        node = f"  web: {{kind: vm, domain: web, bridge: ovs-default, interfaces: {{{nic}}}}}\n"
        for text, expected in (
            (joined.replace("\nnodes:\n", f"\nnodes:\n{node}"), source),
            (joined, "lease"),
        ):
            file.write_text(text)
            said = stack.cli("apply", str(file), "--yes")
            assert not re.search("cut|renumbers|back to", said), said
            assert "the same traffic is allowed as before" in said, said
            assert addresses_of(stack, "web") == ([leased], expected)
            assert is_open(host, ADDRESSES["web"])
            refusal = stack.call("acl", "add", "vms", "--from", "default/web", "--dry-run").stderr
            assert "did you mean" not in refusal


def test_a_guest_that_leaves_its_lease_is_reported_and_can_keep_its_address(host, stack):
    start_default(host, DEFAULT)
    guest = boot(host, "db")
    reaches(guest, GATEWAY)
    adopt(host, "default")
    publish(host, stack, "default/db:7")
    leased = address_of(guest)

    def configure(address):
        guest.run(f"killall udhcpc; ip address flush eth0; ip address add {address}/24 dev eth0")
        guest.run(f"ip route add default via {GATEWAY}")

    configure("192.168.122.9")
    remedy = "vm address default default/db 192.168.122.9"
    until(lambda: remedy in stack.call("status").stdout, "status notices the guest's address")
    stack.cli(*remedy.split(), "--yes")
    until(lambda: is_open(host, HOST, 7007), "the forward leads to the fixed address")
    until(lambda: not stack.get("/status")["problems"], "the VM is healthy")

    configure(leased)
    until(lambda: is_open(host, HOST, 7007), "the forward follows the guest back to its lease")

    stack.cli("vm", "address", "default", "default/db", "192.168.122.8", "--yes")
    configure("192.168.122.8")
    until(lambda: is_open(host, HOST, 7007), "the forward follows a guest that changes later")


def test_a_stopped_network_with_a_forward_stays_in_sync(host, stack):
    start_default(host, DEFAULT)
    reaches(boot(host, "web"), GATEWAY)
    adopt(host, "default")
    publish(host, stack, "default/web:7")
    host.virsh("net-destroy", "default")
    until(lambda: "virbr0" not in stack.cli("show", "nodes"), "the daemon has dropped the link")
    until(lambda: "1 of 1 in sync" in stack.call("status").stdout, "the topology is in sync")
    said = stack.call("status").stdout
    assert not re.search("nft|unprotected|neither a lease", said), said
    assert "virsh net-start default" in said
    until(lambda: stack.call("status").returncode == 1, "a VM that runs without its gateway is a problem")
    host.virsh("net-start", "default")
    until(lambda: is_open(host, HOST, 7007), "the forward works again")


def test_the_plan_of_a_forward_prints_the_rule_that_the_firewall_needs(host, stack):
    start_default(host, DEFAULT)
    host.run("iptables", "-P", "FORWARD", "DROP")
    guest = boot(host, "web")
    assert "warning" not in adopt(host, "default")
    assert not stack.get("/status")["problems"]
    said = publish(host, stack, "default/web:80")
    reaches(guest, OUTSIDE)
    assert not fetch(host, f"{HOST}:7007", "lan")
    host.run("sh", "-ec", re.search(r"Run on host \S+: (.*)", said)[1])
    assert fetch(host, f"{HOST}:7007", "lan") == "web"
    stack.cli("destroy", "default", "--yes")
    adopt(host, "default")
    assert "warning" not in publish(host, stack, "default/web:80")


def test_the_move_adds_no_filter(host, stack):
    start_default(host, DEFAULT)
    host.run("sysctl", "net.bridge.bridge-nf-call-iptables=1")
    second = Nic(MACS["fixed"], f"{ADDRESSES['fixed']}/24", "bridge", "virbr0")
    host.define("web", Nic(MACS["web"], "dhcp", "network", "default"), second)
    web = host.boot("web")
    db = boot(host, "db")
    host.run("sh", "-ec", OTHER_MACHINE)
    reaches(db, ADDRESSES["web"])
    web.run("ip address add 10.9.0.5/24 dev lo")
    for number, guest in enumerate((web, db), 1):
        guest.run(
            f"ip link add link eth0 name vlan type vlan id 7; ip address add 10.7.0.{number}/24 dev vlan"
        )
        guest.run("ip link set vlan up")
    # The second NIC receives, and the first one replies.
    db.run(f"arp -s {ADDRESSES['fixed']} {MACS['fixed']}")

    def assert_all_paths_work():
        for address in ("10.7.0.1", ADDRESSES["fixed"], "10.9.0.5"):
            fetches = f"timeout {scaled(4):.0f} wget -qO- http://{address}/"
            until(lambda command=fetches: db.run(command)[1] == "web", f"a page from {address}", scaled(20))

    assert_all_paths_work()
    adopt(host, "default")
    assert [host.master(host.tap("web", mac)) for mac in (MACS["web"], MACS["fixed"])] == ["", ""]
    assert_all_paths_work()
    # An ACL filters the tagged frames too.
    stack.cli("acl", "add", "vms", "--from", "any", "--tcp", "80", "--action", "deny", "--yes")
    reaches(db, "10.7.0.1")
    assert not db.succeeds("timeout 2 wget -qO- http://10.7.0.1/")


def test_an_isolated_nic_stays_in_libvirts_bridge_and_gets_no_rules(host, stack):
    isolated = "<port isolated='yes'/>"
    start_default(host, DEFAULT)
    web = boot(host, "web", extra=isolated)
    assert "stays in virbr0" in adopt(host, "default")
    late = boot(host, "late", extra=isolated)
    db = boot(host, "db")
    reaches(late, OUTSIDE)
    reaches(db, ADDRESSES["web"], address_of(late))
    assert not late.succeeds(f"ping -c1 -W1 {ADDRESSES['web']}")
    assert [host.master(host.tap(name, MACS[name])) for name in ("web", "late", "db")] == [
        "virbr0",
        "virbr0",
        "",
    ]
    until(lambda: not stack.get("/status")["problems"], "status finds no problem")
    assert "cannot apply to VM 'web'" in stack.call(*DENY_ECHO).stderr
    text = (host.directory / "adopted.yaml").read_text()
    forward = "  edge:\n    forwards: {port: 80, to: default/late}\n"
    assert "cannot forward to VM 'late'" in refusal_of(host, text.replace("  edge:\n", forward))
    reaches(web, OUTSIDE)

    # If the rules come first, such a VM can have neither them nor its isolation, so it has no network.
    for name in ("web", "late"):
        host.virsh("destroy", name)
        host.virsh("undefine", name)
    until(lambda: stack.call(*DENY_ECHO).returncode == 0, "the rule is accepted")
    fixed = boot(host, "fixed", f"{ADDRESSES['fixed']}/24", extra=isolated)
    until(lambda: "port isolation" in stack.call("status").stdout, "status names the cause")
    assert not is_open(host, ADDRESSES["fixed"])
    stack.apply_text(text)
    reaches(fixed, GATEWAY)
    port = host.links()[host.tap("fixed", MACS["fixed"])]
    assert port["master"] == "virbr0" and port["linkinfo"]["info_slave_data"]["isolated"]


def test_a_vm_with_rules_waits_for_the_daemon_and_one_without_does_not(host, stack):
    install_hooks(host)
    start_default(host, DEFAULT.replace("<name>default", "<name>Lab &amp; net"), "Lab & net")
    adopt(host, "Lab & net")
    stack.kill_daemon()
    reaches(boot(host, "db", source="Lab & net"), OUTSIDE)
    stack.cli("up")
    stack.cli(*DENY_ECHO)
    host.virsh("autostart", "db")
    assert "autostart" not in stack.call("doctor").stdout
    stack.kill_daemon()
    web = boot(host, "web", source="Lab & net")
    fixed = boot(host, "fixed", f"{ADDRESSES['fixed']}/24", "bridge", "virbr0")
    assert not fixed.succeeds(f"ping -c1 -W1 {GATEWAY}")
    assert not address_of(web)
    stack.cli("up")
    reaches(web, OUTSIDE, ADDRESSES["fixed"])
    assert not is_open(host, ADDRESSES["web"]) and not is_open(host, ADDRESSES["fixed"])
    stack.cli("destroy", "Lab---net", "--yes")
    assert not host.machine.path("/var/lib/libvirt/vswitchctl").exists()


def test_a_network_with_its_own_dhcp_service_leaves_other_machines_to_libvirt(host, stack):
    start_default(host, DEFAULT)
    web = boot(host, "web")
    adopt(host, "default")
    own_service = (
        f"adopted: {{ip: {GATEWAY}}}\n    subnets: 192.168.122.0/24\n    dhcp: {{resolvers: {GATEWAY}}}"
    )
    text = (host.directory / "adopted.yaml").read_text()
    rule = "  - {direction: out, action: allow, to: {dns: files.lab.test}}\n"
    assert "adopted: {ip: ADDRESS}" in refusal_of(host, text + rule)
    stack.apply_text(text.replace("adopted: true", own_service) + rule)
    assert web.succeeds("udhcpc -qn -s /lease")
    assert address_of(web) == ADDRESSES["web"]
    reaches(web, "web", OUTSIDE)
    assert "kept" in web.run("nslookup -type=txt note.lab.test")[1]
    host.run("sh", "-ec", OTHER_MACHINE)
    until(lambda: re.search("box0.*forwarding", host.run("bridge", "link")), "the port forwards")

    def address_of_db():
        return next(iter(re.findall(r"([\d.]+) .* db ", stack.cli("show", "addresses", "default"))), "")

    host.define("db", Nic(MACS["db"], "dhcp", "network", "default"))
    until(address_of_db, "the VM has an address")
    host.virsh("start", "db", "--paused")
    until(lambda: address_of_db() in host.virsh("net-dhcp-leases", "default"), "libvirt shows the lease")
    assert host.succeeds("ip", "netns", "exec", "box", "busybox", "udhcpc", "-fqn", "-t9", "-s/bin/true")


def test_a_second_network_reaches_the_host_only_with_a_route_back(host, stack):
    start_default(host, DEFAULT)
    web = boot(host, "web")
    adopt(host, "default")
    text = (host.directory / "adopted.yaml").read_text().replace("[default]", "[default, dmz]")
    text = text.replace("\nnetworks:\n", "\nnetworks:\n  dmz: {subnets: 10.5.0.0/24, gateway: 10.5.0.1}\n")
    node = "ns1: {kind: namespace, bridge: ovs-default, interfaces: {eth0: {network: dmz, ip: 10.5.0.9/24}}}"
    text = text.replace("\nnodes:\n", f"\nnodes:\n  {node}\n")
    stack.apply_text(text)
    assert host.answers(OUTSIDE)
    reaches(web, "10.5.0.9", OUTSIDE)
    stack.cli("trace", "web", "ns1")
    assert not host.pings(GATEWAY)
    assert "no route back" in stack.cli("trace", "ns1", GATEWAY, code=1)
    own_address = "adopted: true\n    subnets: 192.168.122.0/24\n    gateway: 192.168.122.253"
    stack.apply_text(text.replace("adopted: true", own_address))
    host.run("ip", "route", "add", "10.5.0.0/24", "via", "192.168.122.253")
    assert host.answers(GATEWAY)
    stack.cli("trace", "ns1", GATEWAY)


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
    start_default(host, DEFAULT)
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


def test_a_host_that_forwards_ports_itself_keeps_those_connections(host, stack):
    start_default(host, DEFAULT)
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
        adopt(host, "default")
        assert host.master(host.tap("web", MACS["web"])) == ""
        assert_echoes(connection, "adopted")
        stack.cli("destroy", "default", "--yes", "--no-wait")
        stack.kill_daemon()
        stack.cli("up")
        until(lambda: host.master(host.tap("web", MACS["web"])) == "virbr0", "the VM is back")
        assert_echoes(connection, "returned")


def test_the_rules_of_the_hosts_owner_still_see_the_vms(host, stack):
    start_default(host, DEFAULT)

    def notes():
        return " ".join(stack.get("/vms:adoption?name=default")["checks"])

    host.run(
        "nft", "table bridge own { chain c { type filter hook prerouting priority 0; iifname vnet0 drop; }; }"
    )
    assert "such rules in bridge own c" in notes()
    host.run("nft", "delete table bridge own")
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
    until(lambda: addresses_of(stack, "web") == (["192.0.2.23/24"], "arp"), "the list has the new address")
    assert "192.0.2.23" in stack.cli("trace", "db", "web")
    stack.cli("ping", "host", "web")
    assert not stack.get("/status")["problems"]


def test_a_bridged_vm_keeps_its_rules_when_it_is_renamed_or_created_again(host, stack):
    host.run(
        "sh",
        "-ec",
        f"ip link add br0 address 02:00:00:00:00:10 up type bridge; ip address add {HOST}/24 dev br0",
    )
    host.run("ip", "link", "add", "br1", "up", "type", "bridge")
    boot(host, "web", "192.0.2.21/24", "bridge", "br0")
    adopt(host, "br0")
    stack.cli(*DENY_ECHO)
    stack.cli("acl", "add", "vms", "--from", "web", "--tcp", "9", "--action", "deny", "--yes")

    def assert_is_filtered():
        until(
            lambda: fetch(host, "192.0.2.21") == "web" and not is_open(host, "192.0.2.21"), "the rule holds"
        )

    host.virsh("destroy", "web")
    host.virsh("domrename", "web", "www")
    host.virsh("start", "www")
    assert_is_filtered()
    host.virsh("destroy", "www")
    host.virsh("undefine", "www")
    boot(host, "web", "192.0.2.21/24", "bridge", "br0")
    assert_is_filtered()
    host.virsh("destroy", "web")
    host.virsh("undefine", "web")
    boot(host, "web", "192.0.2.21/24", "bridge", "br1")
    assert host.master(host.tap("web", MACS["web"])) == "br1"
    assert not fetch(host, "192.0.2.21")


def test_a_later_vm_that_escapes_the_rules_of_a_bridge_is_a_problem_whose_remedy_works(host, stack):
    bridge = "ip link add br0 address 02:00:00:00:00:10 up type bridge"
    host.run("sh", "-ec", f"{bridge}; ip address add {HOST}/24 dev br0")
    boot(host, "web", "192.0.2.21/24", "bridge", "br0")
    adopt(host, "br0")
    boot(host, "late", "192.0.2.22/24", "bridge", "br0")
    until(lambda: is_open(host, "192.0.2.22"), "the later VM serves its port")
    assert not stack.get("/status")["problems"], "there are no rules to escape yet"

    stack.cli(*DENY_ECHO)
    (problem,) = until(lambda: stack.get("/status")["problems"], "the later VM is reported")
    assert "ACL 'vms' does not filter VM late" in str(problem)
    node = re.search("{kind: vm.*}", problem["remedy"])[0]
    text = stack.cli("export", "br0")
    stack.apply_text(text.replace("\nnodes:\n", f"\nnodes:\n  late: {node}\n"))
    until(lambda: fetch(host, "192.0.2.22") == "late" and not is_open(host, "192.0.2.22"), "the rule holds")
    until(lambda: not stack.get("/status")["problems"], "the problem ends")


def test_a_bridge_that_borrows_the_mac_address_of_a_vms_port_gets_a_remedy(host, stack):
    host.run("sh", "-ec", f"ip link add br0 up type bridge; ip address add {HOST}/24 dev br0")
    guest = boot(host, "web", "192.0.2.21/24", "bridge", "br0")
    start_pings(guest, HOST)
    notes = "\n".join(stack.get("/vms:adoption?name=br0")["checks"])
    host.run("sh", "-ec", re.search("first run: (.*)", notes)[1])
    adopt(host, "br0")
    stack.cli("destroy", "br0", "--yes")
    assert_short_pauses(guest, HOST)


def test_rules_and_port_security_cover_ipv6(host, stack):
    start_default(
        host, DEFAULT.replace("<route ", "<ip family='ipv6' address='fd00:5::1' prefix='64'/><route ")
    )
    web, db = boot(host, "web"), boot(host, "db")
    target = "fd00:5::5054:ff:feaa:0"
    reaches(db, ADDRESSES["web"], target)
    adopt(host, "default")
    reaches(db, target)
    connect_from = f"timeout {scaled(2):.0f} wget -qO- http://[{target}]/"
    assert db.succeeds(connect_from)
    file = host.directory / "adopted.yaml"
    for peer in ("network=default", "default/db"):
        stack.apply_text(file.read_text())
        stack.cli("acl", "add", "vms", "--from", peer, "--tcp", "80", "--action", "deny", "--yes")
        assert not db.succeeds(connect_from), peer
    assert db.succeeds(
        "ip address add fd00:5::77/64 dev eth0 && ip address del fd00:5::5054:ff:feaa:2/64 dev eth0"
    )
    reaches(db, target)
    assert not db.succeeds(connect_from)
    assert db.succeeds("ip address add 192.168.122.251/24 dev eth0")
    assert db.succeeds(f"ping -c1 -w{scaled(5):.0f} -I 192.168.122.251 {ADDRESSES['web']}")
    assert not db.succeeds(f"netcat -w2 -s 192.168.122.251 {ADDRESSES['web']} 80 </dev/null")
    stack.cli("verify")
    stack.apply_text(file.read_text().replace("port_security: false", "port_security: true"))
    reaches(web, "fd00:5::1")
    until(lambda: fetch(host, f"[{target}]") == "web", "the host reaches the VM over IPv6")
    assert not stack.get("/status")["problems"]
    stack.cli("trace", "default/web", "fd00:5::1")
