"""A lab of one host with libvirt, a client in a namespace, and one VM that joins the client's network."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.vms.console import Console
from tests.support.vms.domain import Nic, domain
from tests.support.waiting import until

HOST = "hv1"
VM, MAC = "web1", "52:54:00:aa:00:01"
IPV4, IPV6 = "10.1.0.100", "fd00:1::5054:ff:feaa:1"
"""The daemon derives these addresses from the VM's MAC address."""

TOPOLOGY = """
name: shop
hosts: {hv1: {address: 192.0.2.1/24, underlay: eth1}}
tenants: {shop: {}}
networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    range: 10.1.0.100-10.1.0.101
    libvirt: true
    dhcp: {resolvers: []}
nodes:
  br0: {kind: bridge, host: hv1}
  client:
    kind: namespace
    tenant: shop
    interfaces: {eth0: {network: web, ip: [10.1.0.9/24, "fd00:1::9/64"]}}
links: [{ends: ["client:eth0", br0]}]
"""


class VmLab(Lab):
    """The VM boots without a network configuration. `configure_vm` runs its DHCP client once."""

    _console: Console | None = None

    def virsh(self, *arguments):
        return self.run(HOST, "virsh", "-q", *arguments)

    def define(self, name, mac):
        """Define a VM that joins the network, and wait until the topology has the VM."""
        file = self.file.with_name(f"{name}.xml")
        # Without an MTU in the XML, the daemon would repair the fault of a TAP device with a wrong MTU.
        # Without offloads, the TAP device is a port as on the kernel datapath, so its MTU has an effect.
        nic = Nic(mac, "", "network", "web", extra="<mtu size='1500'/>")
        file.write_text(domain(name, [nic], f"/run/{name}.console"))
        self.virsh("define", str(file))
        until(lambda: name in self._nodes(), f"{name} is in the topology")

    def undefine(self, name):
        self.virsh("undefine", name)
        until(lambda: name not in self._nodes(), f"{name} has left the topology")

    def _nodes(self):
        return self.api(HOST, "/topologies/shop")["document"]["nodes"]

    def start_vm(self):
        """Start the VM without waiting for it to boot."""
        self.virsh("start", VM)
        self._console, self._has_booted = Console(self.machine(HOST).path(f"/run/{VM}.console")), False

    def stop_vm(self):
        if self._console is not None:
            self._console.close()
            self._console = None
            self.virsh("destroy", VM)

    def in_vm(self, command):
        """Run a shell command in the VM, and return whether it succeeded."""
        if not self._has_booted:
            self._console.wait_for(" is ready")
            self._has_booted = True
        return self._console.succeeds(command)

    def vm_gets_lease(self):
        return self.in_vm("ip link set eth0 up; udhcpc -i eth0 -n -q -t 2 -T 1 -s /lease")

    def configure_vm(self):
        """Give the VM its IPv4 address by DHCP. Its IPv6 address is static, as it has no DHCPv6 client."""
        assert self.in_vm(
            "echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad; ip address flush eth0 scope global"
        )
        until(self.vm_gets_lease, "the VM has a lease")
        assert self.in_vm(f"ip address add {IPV6}/64 dev eth0")

    def at_client(self, *command):
        """Run a command in the client's namespace, and return whether it succeeded."""
        return self.succeeds(HOST, "ip", "netns", "exec", "client", *command)

    def client_reaches(self, address=IPV4, size=56):
        return self.at_client("ping", "-c1", "-W1", "-Mdo", f"-s{size}", address)

    def apply(self, text):
        self.file.write_text(text)
        self.run(HOST, "vswitchctl", "apply", str(self.file), "--yes")


@contextmanager
def running_vm_lab(directory: Path) -> Iterator[VmLab]:
    """Start the lab, boot the VM and configure its addresses."""
    lab = VmLab(directory / "shop.yaml")
    lab.file.write_text(TOPOLOGY)
    try:
        lab.up("--libvirt")
        until(lambda: "web" in lab.virsh("net-list"), "libvirt has the network")
        lab.define(VM, MAC)
        lab.start_vm()
        lab.configure_vm()
        yield lab
    finally:
        lab.succeeds(HOST, "virsh", "-q", "destroy", VM)
        lab.down()
