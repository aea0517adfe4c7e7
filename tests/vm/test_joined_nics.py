"""NICs that join a network by its name in libvirt, without an edit of the topology file."""

from pathlib import Path

import pytest

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until

A, B, C = (f"52:54:00:aa:00:0{n}" for n in (1, 2, 3))

TOPOLOGY = """
name: site
tenants: {shop: {}, other: {}}
networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24]
    range: 10.1.0.100-10.1.0.199
    libvirt: true
    portgroups:
      default: {acls: closed}
      db: {acls: pinged}
  apart: {tenant: other, subnets: [10.1.0.0/24]}
nodes:
  br0: {kind: bridge}
  ns1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  theirs: {kind: namespace, tenant: other, interfaces: {eth0: {network: apart, mac: "52:54:00:aa:00:03"}}}
links:
  - {ends: ["ns1:eth0", br0]}
  - {ends: ["theirs:eth0", br0]}
acls:
  closed: [{direction: in, action: deny}, {direction: out, action: allow}]
  pinged: [{direction: in, action: allow, protocol: icmp}, {direction: out, action: allow}]
"""
_NIC = f'{{"{B}": {{network: web, ip: 10.1.0.2/24}}}}'
_NODE = f"  mine: {{kind: vm, domain: a2, tenant: shop, interfaces: {_NIC}}}"
DECLARED = TOPOLOGY.replace("links:\n", f'{_NODE}\nlinks:\n  - {{ends: ["mine:{B}", br0]}}\n')


def status(stack: HypervisorStack, entity: str) -> tuple[str, str]:
    """(status, reason) of an entity, ('', '') while there is none."""
    entities = stack.get("/topologies/site")["entities"]
    return next(((one["status"], one["reason"]) for one in entities if one["entity"] == entity), ("", ""))


def address(stack: HypervisorStack, node: str, mac: str) -> str:
    """What was chosen for a member, without its prefix length."""
    interfaces = stack.get("/topologies/site")["document"]["nodes"][node]["interfaces"]
    return str(interfaces[mac]["ip"][0]).partition("/")[0]


def joins(mac: str, portgroup: str = "", net: str = "") -> Nic:
    """A NIC as virt-install writes it for '--network network=web,portgroup=...'."""
    return Nic(mac, net, kind="network", source="web", offload=True, portgroup=portgroup)


def networks(host: Hypervisor) -> dict[str, list[str]]:
    """Name -> state, autostart, persistent."""
    return {row.split()[0]: row.split()[1:] for row in host.virsh("net-list", "--all").splitlines() if row}


@pytest.mark.ci
@pytest.mark.both_datapaths
def test_a_guest_is_in_the_network_that_its_nic_names(host: Hypervisor, stack: HypervisorStack) -> None:
    """With an address, under the ACLs of its port group, and so it stays while daemons come and go."""
    stack.apply_text(TOPOLOGY)
    assert networks(host) == {"web": ["active", "yes", "yes"]}
    host.define("a1", joins(A))
    host.define("a2", joins(B, "db"))
    for name, mac in (("a1", A), ("a2", B)):
        entity = f"interfaces/{name}:{mac}"
        until(lambda entity=entity: status(stack, entity)[0] == "pending", f"{name} is known, shut off")
    own, other = address(stack, "a1", A), address(stack, "a2", B)
    assert own != other
    console, second = host.boot("a1"), host.boot("a2")
    console.run(f"ip addr add {own}/24 dev eth0; ip link set eth0 up")
    second.run(f"ip addr add {other}/24 dev eth0; ip link set eth0 up")
    until(lambda: host.pings(other), "the group's ACL lets ping through")
    assert not host.pings(own)
    assert console.succeeds(f"ping -c1 -W30 {other}")
    console.run("ip addr add 10.1.0.77/24 dev eth0")
    assert not console.succeeds(f"ping -c1 -W2 -I 10.1.0.77 {other}")

    host.kill_libvirtd()
    host.start_libvirtd()
    libvirts_bridge = host.virsh("net-info", "web").partition("Bridge:")[2].split()[0]
    until(
        lambda: host.master(host.tap("a2", B)) != libvirts_bridge and host.pings(other), "libvirtd restarted"
    )
    stack.kill_daemon()
    assert host.answers(other)
    stack.cli("up")
    until(lambda: status(stack, f"interfaces/a2:{B}") == ("in-sync", ""), "the daemon was restarted")
    assert host.answers(other)
    assert address(stack, "a2", B) == other
    traced = stack.cli("trace", "ns1", "a1", code=2)
    assert "blocked by acl closed rule 1" in traced
    assert stack.cli("trace", "ns1", "web/a1", code=2) == traced
    flows = stack.cli("trace", "ns1", "a1", "--verbose", code=2)
    assert "topology.yaml:11" in flows  # its port group, which admitted it

    stack.cli("destroy", "site", "--yes")
    assert set(networks(host)) == {"web"}
    host.virsh("destroy", "a1")
    host.virsh("destroy", "a2")
    host.virsh("undefine", "a1")
    host.virsh("undefine", "a2")
    until(lambda: networks(host) == {}, "its last user is gone, and so is the network")
    console.close()
    second.close()


def test_what_takes_precedence_and_what_is_refused(host: Hypervisor, stack: HypervisorStack) -> None:
    """A declared NIC is its node's; another tenant's MAC address, and an unknown port group, are refused."""
    stack.apply_text(DECLARED)
    host.define("a1", joins(A, "dbs"))
    host.define("a2", joins(B, "db"))
    host.define("a3", joins(C))
    until(lambda: status(stack, "nodes/a3")[0] == "pending", "a MAC address of another tenant is refused")
    assert "another tenant already uses the NIC's MAC address" in status(stack, "nodes/a3")[1]
    until(lambda: "no port group 'dbs'; did you mean 'db'?" in status(stack, "nodes/a1")[1], "it is named")
    assert status(stack, "nodes/a2") == ("", "")
    assert status(stack, f"interfaces/mine:{B}")[0] == "pending"
    host.virsh("start", "--paused", "a3")
    until(lambda: host.tap("a3", C) != "", "it has a TAP")
    assert stack.port_bridge(host.tap("a3", C)) == ""
    assert stack.in_sync("site")

    # Without its declaration it is a member, and keeps its network.
    stack.apply_text(TOPOLOGY)
    until(lambda: status(stack, f"interfaces/a2:{B}")[0] == "pending", "it joined")
    host.virsh("destroy", "a3")


def test_a_network_of_others_stays(host: Hypervisor, stack: HypervisorStack) -> None:
    """It is named, with what to do, and neither replaced nor joined."""
    file = host.directory / "web.xml"
    file.write_text("<network><name>web</name><bridge name='virbr7'/></network>")
    host.virsh("net-define", str(file))
    uuid = host.virsh("net-uuid", "web")
    stack.apply_text(TOPOLOGY)
    host.define("a1", joins(A))
    until(lambda: "that vswitchctl did not create" in status(stack, "networks/web")[1], "it is named")
    assert host.virsh("net-uuid", "web") == uuid
    file = host.directory / "topology.yaml"
    assert "give the topology's network a different libvirt name" in stack.cli("plan", str(file))
    assert status(stack, "nodes/a1") == ("", "")
    file.write_text(TOPOLOGY.replace("libvirt: true", "libvirt: shop-web"))
    assert "shop-web  declared, not there" in stack.cli("plan", str(file), "--verbose", code=2)
    stack.apply_text(file.read_text())
    assert networks(host)["shop-web"] == ["active", "yes", "yes"]
    stack.cli("destroy", "site", "--yes")
    until(lambda: set(networks(host)) == {"web"}, "ours is gone")


def test_a_plan_names_the_address_that_a_joined_vm_will_get(host: Hypervisor, stack: HypervisorStack) -> None:
    stack.apply_text(TOPOLOGY)
    host.define("a1", joins(A))
    until(lambda: status(stack, f"interfaces/a1:{A}")[0] == "pending", "the VM has joined")
    old = address(stack, "a1", A)
    file = host.directory / "renumbered.yaml"
    file.write_text(TOPOLOGY.replace("10.1.0.", "10.7.0."))
    printed, plan = stack.cli("plan", str(file), code=2), stack.json("plan", str(file), "--impact", code=2)
    stack.apply(file)
    until(lambda: address(stack, "a1", A) != old, "the VM has another address")
    assert f"address of a1: {old}/24 -> {address(stack, 'a1', A)}/24" in printed
    assert (plan["declared"]["traffic"], plan["impact"]["lost"]) == ([], 0)


def test_a_vm_that_loses_its_network_is_reported_and_comes_back(
    host: Hypervisor, stack: HypervisorStack, tmp_path: Path
) -> None:
    stack.apply_text(TOPOLOGY.replace("10.1.0.199", "10.1.0.101"))
    host.define("a2", joins(B, "db"))
    host.define("twin", joins(C))
    until(lambda: status(stack, f"interfaces/a2:{B}")[0] == "pending", "the VM has joined")
    until(lambda: status(stack, "nodes/twin")[0], "the other VM is refused")
    assert "kind" not in stack.cli("show", "twin", "--json"), "the VM is not shown as a node too"
    host.virsh("undefine", "twin")
    own = address(stack, "a2", B)
    stack.apply_text(TOPOLOGY)
    console = host.boot("a2")
    console.run(f"ip addr add {own}/24 dev eth0; ip link set eth0 up")
    until(lambda: host.pings(own), "the VM replies")

    groups = TOPOLOGY[TOPOLOGY.index("    libvirt: true") : TOPOLOGY.index("  apart:")]
    stack.apply_text(TOPOLOGY.replace(groups, ""), accept="vm-disconnected")
    until(lambda: not host.pings(own), "the VM is cut off")
    assert "is disconnected" in stack.cli("status", code=1)
    stack.cli("rollback", "site", "--yes")
    until(lambda: host.pings(own), "the VM replies after the rollback")

    mistake = tmp_path / "mistake.yaml"
    mistake.write_text(TOPOLOGY.replace("10.1.0.", "10.11.0."))
    assert f"renumbers a2 from {own} to 10.11.0." in stack.cli(
        "apply", str(mistake), "--yes", "--overwrite", "--confirm", "5"
    )
    until(lambda: address(stack, "a2", B) != own, "the VM is renumbered")
    until(lambda: host.pings(own), "the VM replies after the unconfirmed change has been undone")

    stack.cli("destroy", "site", "--yes")
    stack.cli("restart")
    assert "is disconnected" in stack.cli("status", code=1)
    assert "a2" in stack.cli("events", "--kind", "member.joined"), "events survive the restart"
    stack.cli("rollback", "site", "--yes")
    until(lambda: host.pings(own), "the VM replies after the rollback of the destroy")
    console.close()
    host.virsh("destroy", "a2")
    host.virsh("undefine", "a2")
    until(lambda: status(stack, f"interfaces/a2:{B}") == ("", ""), "the VM is gone")
    stack.cli("destroy", "site", "--yes")
    assert networks(host) == {}
