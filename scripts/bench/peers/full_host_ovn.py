"""Run the network of `full_host.yaml` in OVN, on a private hypervisor.

libvirt itself adds each TAP device to OVN's bridge, and copies the `interfaceid` of the NIC's <virtualport>
to `external_ids:iface-id`, which names the logical port. The commands are described in ovn-nbctl(8).
"""

import json
import os
import subprocess
import threading
from collections.abc import Sequence
from contextlib import ExitStack
from ipaddress import IPv4Network
from pathlib import Path

from scripts.bench.helpers.full_host_domains import Domains, Vm
from scripts.bench.helpers.full_host_pings import PROBE
from scripts.bench.helpers.usage import processes_beside
from scripts.bench.peers.ovn import BRIDGE, Ovn
from tests.support.vms.hypervisor import Hypervisor

SUBNET = IPv4Network("10.9.0.0/22")
GATEWAY = SUBNET[1]
PROBE_ADDRESS = SUBNET[2]
GATEWAY_MAC = "02:00:00:00:00:01"
PROBE_MAC = "02:00:00:00:00:02"


class OvnHost:
    """OVN with its databases on one host. Closing `stack` stops it."""

    def __init__(self, stack: ExitStack, host: Hypervisor) -> None:
        self.machine = host.machine
        self.domains = Domains(host.machine)
        self.probe = Path(f"/run/netns/{PROBE}")
        directory = host.directory / "ovn"
        self._ovn = Ovn(directory, ("nsenter", f"--net=/proc/{host.machine.pid}/ns/net"))
        stack.callback(self._ovn.stop)
        self._ovn.start()
        # libvirt runs ovs-vsctl, which looks for the database in this directory.
        default_directory = host.machine.path("/run/openvswitch")
        default_directory.unlink()
        default_directory.symlink_to(directory)
        self._writing = threading.Lock()
        self._dhcp = self._add_network()
        self._add_probe(stack)

    def _add_network(self) -> str:
        """Create the switch, the router and the ACLs, and return the UUID of the DHCP options."""
        options = {"server_id": GATEWAY, "router": GATEWAY, "server_mac": GATEWAY_MAC, "lease_time": 3600}
        acl = ("--type=port-group", "acl-add", "guest")
        return self._ovn.nbctl(
            ("ls-add", "pool"),
            ("lr-add", "edge"),
            ("lrp-add", "edge", "gateway", GATEWAY_MAC, f"{GATEWAY}/{SUBNET.prefixlen}"),
            ("lsp-add", "pool", "to-edge"),
            ("lsp-set-type", "to-edge", "router"),
            ("lsp-set-addresses", "to-edge", "router"),
            ("lsp-set-options", "to-edge", "router-port=gateway"),
            ("pg-add", "guest"),
            (*acl, "to-lport", "2", "outport == @guest && icmp4", "allow-related"),
            (*acl, "to-lport", "2", "outport == @guest && tcp.dst == 22", "allow-related"),
            (*acl, "to-lport", "1", "outport == @guest && ip", "drop"),
            (*acl, "from-lport", "1", "inport == @guest && ip", "drop"),
            ("create", "DHCP_Options", f"cidr={SUBNET}", *(f'options:{k}="{v}"' for k, v in options.items())),
        ).strip()

    def _add_probe(self, stack: ExitStack) -> None:
        subprocess.run(["ip", "netns", "add", PROBE], check=True)
        stack.callback(subprocess.run, ["ip", "netns", "delete", PROBE], check=True)
        setup = (
            f"link add eth0 address {PROBE_MAC} up type veth peer name {PROBE} netns {self.machine.pid}\n"
            f"address add {PROBE_ADDRESS}/{SUBNET.prefixlen} dev eth0\n"
        )
        subprocess.run(["ip", "-n", PROBE, "-batch", "-"], input=setup, text=True, check=True)
        self._ovn.run("ip", "link", "set", PROBE, "up")
        self._ovn.nbctl(
            ("lsp-add", "pool", PROBE), ("lsp-set-addresses", PROBE, f"{PROBE_MAC} {PROBE_ADDRESS}")
        )
        self._ovn.plug([PROBE])

    def controllers(self) -> list[int]:
        """Return the PIDs of ovn-northd and ovn-controller, which do the work of vswitchctl's daemon."""
        return self._processes("ovn-northd", "ovn-controller")

    def switch(self) -> int:
        return self._processes("ovs-vswitchd")[0]

    @staticmethod
    def _processes(*names: str) -> list[int]:
        return processes_beside(os.getpid(), names)

    def define(self, vm: Vm) -> None:
        """Define a VM, and create the logical port that a management system would create for it."""
        port = f"<virtualport type='openvswitch'><parameters interfaceid='{vm.uuid}'/></virtualport>"
        self.domains.define(vm, "bridge", BRIDGE, port)
        addresses = json.dumps(f"{vm.mac} {_address(vm)}")
        columns = (f"addresses={addresses}", f"port_security={addresses}", f"dhcpv4_options={self._dhcp}")
        with self._writing:  # ovn-nbctl 26.03 aborts if several calls add a port at once.
            self._ovn.nbctl(
                ("--id=@port", "create", "Logical_Switch_Port", f'name="{vm.uuid}"', *columns),
                ("add", "Logical_Switch", "pool", "ports", "@port"),
                ("add", "Port_Group", "guest", "ports", "@port"),
                wait=False,
            )

    def undefine(self, vm: Vm) -> None:
        self.domains.undefine(vm)
        self._ovn.nbctl(("lsp-del", vm.uuid), wait=False)

    def addresses(self, vms: Sequence[Vm]) -> dict[Vm, str]:
        return {vm: _address(vm) for vm in vms}


def _address(vm: Vm) -> str:
    return str(PROBE_ADDRESS + vm.number)
