"""The physical network of a site: a management switch, a switch with VLANs, and the world outside.

The switches run on their own host, without vswitchctl. The VLAN switch is a plain Open vSwitch bridge,
because not every kernel has 802.1Q devices.
"""

import subprocess
from collections.abc import Iterable
from pathlib import Path

from tests.support.commands import run
from tests.support.installed.host import Host

MANAGEMENT_NIC = "eno0"
TRUNK_NIC = "eno1"


class Rack:
    """Two switches, and a cable from each switch to every host. The trunks carry the tags in `vlans`."""

    def __init__(self, switch: Host, vlans: tuple[int, ...]) -> None:
        self._switch = switch
        self._vlans = ",".join(map(str, vlans))
        switch.run("""
            ip link add management up type bridge
            ovs-vsctl add-br vlans -- set bridge vlans datapath_type=netdev
        """)

    def plug_nics(self, host: Host) -> None:
        """Give a booting host its two NICs. They are down, and have the same MAC address at each boot."""
        management_port, trunk_port = f"{host.name}-mgmt", f"{host.name}-trunk"
        for number, (port, nic) in enumerate([(management_port, MANAGEMENT_NIC), (trunk_port, TRUNK_NIC)]):
            # The kernel deletes the devices of the previous boot in the background.
            self._switch.run(f"while ip link show {port}; do ip link delete {port} || sleep 0.1; done")
            mac = (bytes([2, number]) + host.name.encode()[-4:].rjust(4, b"\0")).hex(":")
            in_switch = ("nsenter", "--target", str(self._switch.pid), "--net")
            peer = ("peer", "name", nic, "address", mac, "netns", str(host.pid))
            subprocess.run([*in_switch, "ip", "link", "add", port, "type", "veth", *peer], check=True)
        self._switch.run(f"""
            ip link set {management_port} master management up
            ip link set {trunk_port} up
            ovs-vsctl --if-exists del-port {trunk_port}
            ovs-vsctl add-port vlans {trunk_port} trunks={self._vlans}
        """)

    def set_carrier(self, host: Host, carrier: bool) -> None:
        """Plug in the cable of a host's trunk, or pull it."""
        self._switch.run(f"ip link set {host.name}-trunk {'up' if carrier else 'down'}")

    def set_vlans(self, host: Host, vlans: Iterable[int]) -> None:
        """Let the trunk of a host carry only these VLANs."""
        self._switch.run(f"ovs-vsctl set port {host.name}-trunk trunks={','.join(map(str, vlans))}")

    def add_server(self, name: str, vlan: int, *addresses: str) -> Path:
        """Connect a server to an access port, and return the path of its network namespace."""
        self._switch.run(f"""
            ip netns add {name}
            ip link add {name} up type veth peer name eth0 netns {name}
            ip -n {name} link set eth0 up
            for address in {" ".join(addresses)}; do ip -n {name} address add $address dev eth0; done
            ovs-vsctl add-port vlans {name} tag={vlan}
        """)
        namespace = self._switch.path(f"/run/netns/{name}")
        # The userspace datapath does not complete checksums that the sender has left to the NIC.
        # The switch's host may lack ethtool, so this machine's copy runs in the namespace.
        run("nsenter", f"--net={namespace}", "ethtool", "-K", "eth0", "tx", "off")
        return namespace

    def gets_arp_reply(self, server: str, address: str) -> bool:
        """Send ARP requests from a server for three seconds, and return whether a reply arrives."""
        result = self._switch.call(f"ip netns exec {server} busybox arping -f -w 3 -I eth0 {address}")
        assert "Received" in result.stdout, result.stdout + result.stderr
        return result.returncode == 0
