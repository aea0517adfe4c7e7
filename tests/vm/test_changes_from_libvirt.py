"""A change that comes from libvirt has the consequences that it would have after an `apply`."""

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until

MACS = [f"52:54:00:aa:00:0{number}" for number in range(5)]
ADDRESSES = ("10.1.0.21", "fd00:1::21")
SITE = """
name: site
networks:
  web:
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    range: 10.1.0.2-10.1.0.254
    libvirt: true
    addresses: {blue: [10.1.0.21, "fd00:1::21"], green: [10.1.0.22, "fd00:1::22"]}
    portgroups: {default: {acls: open}}
acls: {open: [{direction: in, action: allow}]}
nodes:
  br0: {kind: bridge}
  ns1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: [10.1.0.9/24, "fd00:1::9/64"]}}}
  up0: {kind: uplink, interface: up0, network: web}
links: [{ends: [up0, br0]}]
"""


def test_neighbours_learn_the_next_holder_of_an_address(host: Hypervisor, stack: HypervisorStack) -> None:
    """The VMs stay paused and send nothing, so only an announcement can change an entry."""

    def joined_macs() -> set[str]:
        return {interface["mac"] for interface in stack.get("/interfaces")}

    def create(name: str, mac: str) -> None:
        host.define(name, Nic(mac, kind="network", source="web"))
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
    stack.apply_text(SITE)
    host.run("ip", "netns", "exec", "ns1", "sysctl", "-qw", "net.ipv4.neigh.eth0.delay_first_probe_time=3600")
    create("blue", MACS[0])
    create("green", MACS[1])
    for name, ip in entries:
        host.run(*f"ip -n {name} neighbour replace {ip} dev eth0 lladdr {MACS[0]} nud stale".split())

    host.run("ip", "netns", "exec", "ns1", "bash", "-c", f"echo >/dev/udp/{ADDRESSES[0]}/5353")
    until(lambda: "5353" in stack.cli("conns"), "the switch tracks the connection")
    stack.apply_text(SITE.replace("::21", "::x").replace("::22", "::21").replace("::x", "::22"))
    assert "5353" in stack.cli("conns"), "a swap of the IPv6 addresses has ended a connection of IPv4"

    stack.apply_text(SITE.replace("{blue:", "{green:").replace(", green:", ", blue:"))
    until(lambda: is_cached(MACS[1]), "the neighbours follow a swap")

    delete("green", MACS[1])
    create("green", MACS[2])
    until(lambda: is_cached(MACS[2]), "the neighbours know the VM that was created again")

    delete("green", MACS[2])
    stack.cli("restart")
    until(lambda: stack.in_sync("site"), "the daemon is back")
    create("green", MACS[3])
    until(lambda: is_cached(MACS[3]), "the restarted daemon remembers the former holder")

    delete("green", MACS[3])
    stack.kill_daemon()
    host.define("green", Nic(MACS[4], kind="network", source="web"))
    host.virsh("start", "green", "--paused")
    stack.cli("up")
    until(lambda: is_cached(MACS[4]), "the neighbours know a VM that was created without the daemon")
