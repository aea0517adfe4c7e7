"""init, apply of the unedited file and virt-install give a VM that has an address and reaches the outside."""

import re
import shlex
from ipaddress import ip_interface, ip_network

import pytest

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack
from tests.support.vms.virt_install import virt_install
from tests.support.waiting import until

ROUTER, SERVER, HOST = "10.1.0.1", "203.0.113.80", "10.1.0.20"
"""The LAN has the subnet that init would choose for the VMs if it were free."""

LAN = f"""
ip netns add lan
ip link add nic0 type veth peer name eth0 netns lan
ip link set nic0 up
ip -n lan link set lo up
ip -n lan link set eth0 up
ip -n lan address add {ROUTER}/24 dev eth0
ip -n lan address add {SERVER}/32 dev lo
ip netns exec lan ethtool -K eth0 tx off
"""
"""The router has no route to the VMs' subnet, so the server can reply only to translated packets."""

DEFAULT_ROUTE = f"ip route add default via {ROUTER}\n"


HOST_SETUPS = {
    "static": f"ip address add {HOST}/24 dev nic0\n{DEFAULT_ROUTE}",
    "leased": f"ip address add {HOST}/24 dev nic0 valid_lft 3600 preferred_lft 3600\n{DEFAULT_ROUTE}",
    "bridge": f"""
ip link add br0 up type bridge
ip link set nic0 master br0
ip address add {HOST}/24 dev br0
{DEFAULT_ROUTE}""",
    "free": f"""
ip -n lan link add switch up type bridge
ip -n lan address flush dev eth0
ip -n lan address add {ROUTER}/24 dev switch
ip link add nic1 type veth peer name eth1 netns lan
ip link set nic1 up
ip -n lan link set eth0 master switch
ip -n lan link set eth1 master switch up
ip netns exec lan ethtool -K eth1 tx off
ip address add {HOST}/24 dev nic0
{DEFAULT_ROUTE}""",
    # The host already routes and translates, as it does for libvirt's default network.
    "virbr0": f"""
ip address add {HOST}/24 dev nic0
{DEFAULT_ROUTE}
ip link add virbr0 up type bridge
ip address add 192.168.122.1/24 dev virbr0
sysctl -qw net.ipv4.ip_forward=1
iptables-nft -t nat -A POSTROUTING -s 192.168.122.0/24 -j MASQUERADE
""",
}


@pytest.mark.parametrize(
    ("setup", "uplink"),
    [
        ("static", "nic0"),
        ("leased", "nic0"),
        ("bridge", "br0"),
        ("free", "nic1"),
        ("virbr0", ""),
        ("bridge", ""),
    ],
)
def test_a_vm_reaches_the_outside_after_init(
    host: Hypervisor, stack: HypervisorStack, setup: str, uplink: str
) -> None:
    host.run("sh", "-ec", LAN + HOST_SETUPS[setup])
    (host.directory / "page").write_text("outside\n" * 20_000)
    host.run(
        "ip", "netns", "exec", "lan", "busybox", "httpd", "-p", f"{SERVER}:80", "-h", str(host.directory)
    )

    file = host.directory / "topology.yaml"
    options = ["--outside-address", "10.1.0.250"] if uplink else []
    if uplink and setup != "free":
        options += ["--interface", uplink]
    output = stack.cli("init", str(file), *options)
    assert ("datapath: netdev}" in file.read_text()) == (setup in ("leased", "bridge") and bool(uplink))
    assert ("through_host: true" in file.read_text()) == (not uplink)
    for command in re.findall(r"^  vswitchctl ((?:apply|confirm) .*)", output, re.MULTILINE):
        arguments = shlex.split(command, comments=True)
        stack.cli(*arguments, *(["--yes"] if arguments[0] == "apply" else []))
    assert not uplink or stack.port_bridge(uplink) == "br-local"

    (command,) = re.findall(r"^  (virt-install .*) \.\.\.$", output, re.MULTILINE)
    guest = virt_install(host, command, "vm1")
    guest.wait_for(" is ready")
    until(lambda: "vm1" in stack.get("/topologies/local")["document"]["nodes"], "the VM has joined")
    until(lambda: stack.in_sync("local"), "the VM's port is ready")
    assert guest.succeeds("ip link set eth0 up; udhcpc -i eth0 -n -q -t 9 -T 1 -s /lease")
    (address,) = re.findall(r"inet (\S+)", guest.run("ip -4 address show eth0")[1])
    assert ip_interface(address).network == ip_network("10.2.0.0/24")
    assert "160000" in guest.run(f"wget -q -O - http://{SERVER}/page | wc -c")[1]
    assert host.succeeds("ping", "-c1", "-W30", SERVER), "the host keeps its own connection"
    assert guest.succeeds("httpd -p 22 -h /")
    assert "busybox" in host.run("curl", "-sSm30", "--noproxy", "*", f"{ip_interface(address).ip}:22/init")
    assert not guest.succeeds("ping -c1 -W1 10.2.0.250"), "the host's port accepts only replies"
    stack.cli("status")

    host.virsh("destroy", "vm1")
    host.virsh("undefine", "vm1")
    stack.cli("destroy", "local", "--yes")
    assert host.succeeds("ping", "-c1", "-W30", SERVER)


IPV6_LAN = """
ip -n lan address add 2001:db8:1::1/64 dev eth0 nodad
ip address add 2001:db8:1::20/64 dev nic0 nodad
ip route add default via 2001:db8:1::1
"""


def test_a_vm_gets_ipv6_after_init_if_the_host_has_it(host: Hypervisor, stack: HypervisorStack) -> None:
    host.run("sh", "-ec", LAN + HOST_SETUPS["static"])
    assert "auto" not in stack.cli("init", "-")
    host.run("sh", "-ec", IPV6_LAN)
    (host.directory / "page").write_text("outside\n" * 20_000)
    host.run("ip", "netns", "exec", "lan", "busybox", "httpd", "-p", "80", "-h", str(host.directory))
    routes = host.run("ip", "-6", "route", "show", "default")

    file = host.directory / "topology.yaml"
    assert "10.2.0.0/24 and IPv6" in stack.cli("init", str(file))
    assert "warning" not in stack.cli("apply", str(file), "--yes").lower()
    guest = virt_install(host, "virt-install --network network=vms", "vm1")
    guest.wait_for(" is ready")
    assert guest.succeeds("ip link set eth0 up; udhcpc -i eth0 -n -q -t 60 -T 1 -s /lease")
    download = "wget -q -O - 'http://[2001:db8:1::1]/page' | wc -c"
    until(lambda: "160000" in guest.run(download)[1], "the VM reaches the outside in IPv6")
    (address,) = re.findall(r"inet6 (fd\S+)/64", guest.run("ip -6 address show eth0")[1])
    assert address in guest.run("nslookup vm1.vms.internal")[1]
    assert "vm1" in host.run("curl", "-sSm30", "--noproxy", "*", f"[{address}]")
    assert host.run("ip", "-6", "route", "show", "default") == routes
    until(lambda: stack.call("status").returncode == 0, "all is well")
    stack.cli("verify")
    host.virsh("destroy", "vm1")
    host.virsh("undefine", "vm1")
