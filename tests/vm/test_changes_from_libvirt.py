"""A change that comes from libvirt has the consequences that it would have after an `apply`."""

from __future__ import annotations

import subprocess

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

MACS = [f"52:54:00:aa:00:0{number}" for number in range(4)]
ADDRESSES = ("10.1.0.21", "fd00:1::21")
SITE = """
name: site
networks:
  web:
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    libvirt: true
    addresses: {blue: [10.1.0.21, "fd00:1::21"], green: [10.1.0.22, "fd00:1::22"]}
    portgroups: {default: {acls: echo}, closed: {acls: ping}}
acls:
  echo: [{direction: in, action: allow, protocol: tcp, ports: 7}]
  ping: [{direction: in, action: allow, protocol: icmp}]
nodes:
  br0: {kind: bridge}
  ns1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: [10.1.0.9/24, "fd00:1::9/64"]}}}
"""
WITH_LAN = SITE + "  up0: {kind: uplink, interface: up0, network: web}\nlinks: [{ends: [up0, br0]}]\n"


def joining(mac: str, portgroup: str = "") -> Nic:
    return Nic(mac, "10.1.0.21/24", kind="network", source="web", portgroup=portgroup)


def test_neighbours_learn_the_next_holder_of_an_address(host: Hypervisor, stack: HypervisorStack) -> None:
    """The VMs stay paused and the neighbours send nothing, so only an announcement can change an entry."""

    def joined_macs() -> set[str]:
        return {interface["mac"] for interface in stack.get("/interfaces")}

    def create(name: str, mac: str) -> None:
        host.define(name, joining(mac))
        host.virsh("start", name, "--paused")
        until(lambda: mac in joined_macs(), f"{name} has joined")

    def delete(name: str, mac: str) -> None:
        host.virsh("destroy", name)
        host.virsh("undefine", name)
        until(lambda: mac not in joined_macs(), f"{name} has left")

    entries = [(neighbour, address) for neighbour in ("ns1", "lan") for address in ADDRESSES]

    def is_cached(mac: str) -> bool:
        return all(mac in host.run("ip", "-n", name, "neighbour", "show", ip) for name, ip in entries)

    for command in (
        "netns add lan",
        "link add up0 up type veth peer name eth0 netns lan",
        "-n lan address add 10.1.0.8/24 dev eth0",
        "-n lan link set eth0 up",
    ):
        host.run("ip", *command.split())
    stack.apply_text(WITH_LAN)
    create("blue", MACS[0])
    create("green", MACS[1])
    for name, ip in entries:
        host.run(*f"ip -n {name} neighbour replace {ip} dev eth0 lladdr {MACS[0]} nud stale".split())

    stack.apply_text(WITH_LAN.replace("{blue:", "{green:").replace(", green:", ", blue:"))
    until(lambda: is_cached(MACS[1]), "the neighbours follow a swap")

    delete("green", MACS[1])
    create("green", MACS[2])
    until(lambda: is_cached(MACS[2]), "the neighbours know the VM that was created again")

    delete("green", MACS[2])
    stack.cli("restart")
    until(lambda: stack.in_sync("site"), "the daemon is back")
    create("green", MACS[3])
    until(lambda: is_cached(MACS[3]), "the restarted daemon remembers the former holder")


def test_another_port_group_ends_the_connections_that_it_denies(
    host: Hypervisor, stack: HypervisorStack
) -> None:
    stack.apply_text(SITE)
    host.define("blue", joining(MACS[0]))
    host.boot("blue")
    # The client echoes each line of its input through one connection.
    script = f"""
        exec 3<>/dev/tcp/{ADDRESSES[0]}/7
        while read line; do echo $line >&3; read -t {scaled(3)} reply <&3; echo $reply; done
    """
    command = [*host.prefix, "ip", "netns", "exec", "ns1", "bash", "-c", script]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:

        def is_echoed() -> bool:
            print("hello", file=client.stdin, flush=True)
            return client.stdout.readline() == "hello\n"

        until(is_echoed, "the connection works")
        file = host.directory / "nic.xml"
        file.write_text(joining(MACS[0], "closed").xml())
        host.virsh("detach-device", "blue", str(file), "--live")
        until(lambda: not host.tap("blue", MACS[0]), "the NIC is detached")
        host.virsh("attach-device", "blue", str(file), "--live")
        until(lambda: host.pings(ADDRESSES[0]), "the NIC has the ACL of its new port group")
        until(lambda: not is_echoed(), "the connection has ended")
