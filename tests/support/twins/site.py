"""One of the four hypervisors, with two real guests or laptops, and a LAN that stands for the internet."""

from tests.support.twins.design import (
    ECHO,
    HTTP,
    NAME,
    SERVER,
    SERVER_NAME,
    Design,
    Origin,
    write_file,
    write_libvirt_network,
    write_open_file,
)
from tests.support.twins.laptops import Laptop
from tests.support.vms.adoption import HOST, OUTSIDE, address_of, connect_to_lan, install_hooks
from tests.support.vms.console import Console
from tests.support.vms.hypervisor import Hypervisor, Nic
from tests.support.vms.libvirt_networks import start_network
from tests.support.waiting import until

_SERVE_OUTSIDE = f"""
rm -f /etc/resolv.conf; echo nameserver {OUTSIDE} >/etc/resolv.conf
ip -n lan link set lo up; ip -n lan address add {SERVER}/32 dev eth0
ip netns exec lan dnsmasq -C /dev/null --no-resolv --no-hosts --pid-file= --local=/#/ \
    --host-record={SERVER_NAME},{SERVER}
for port in {HTTP} {ECHO}; do
    ip netns exec lan setsid busybox nc -ll -p $port -e cat </dev/null >/dev/null 2>&1 &
done
"""
"""The hypervisor has its own /etc, and its processes end with it."""

_STOP_POLLING = "for pid in $(pidof init); do [ $pid = 1 ] || kill $pid; done"
"""A guest looks for new NICs every second, which costs an emulated processor much of its time."""


class Site:
    """The design on one hypervisor. It starts with the open file, and `add_rules` applies the other."""

    def __init__(self, host: Hypervisor, design: Design, origin: Origin) -> None:
        self.host = host
        self.stack = host.stack
        self.design = design
        self.origin = origin
        self.file = host.directory / f"{NAME}.yaml"
        self.has_rules = False
        self.guests: dict[str, Console | Laptop] = {}
        install_hooks(host)
        connect_to_lan(host)
        host.run("sh", "-ec", _SERVE_OUTSIDE)
        host.run("ip", "-n", "lan", "route", "add", design.subnet, "via", HOST)
        self.stack.cli("up")
        if origin is Origin.ADOPTED:
            start_network(host, NAME, write_libvirt_network(design))
            self._boot()
            self.stack.cli("adopt", NAME, "--yes", "--output", str(self.file))
        elif origin is Origin.CLIENT:
            self._apply(write_open_file(design, origin))
            self.stack.cli("vpn", "new-key", "--yes")
            self.guests = {vm.name: Laptop(host, vm, number) for number, vm in enumerate(design.vms)}
        else:
            self._apply(write_open_file(design, origin))
            self._boot()
        self._wait_until_well()
        vms = () if origin is Origin.CLIENT else design.vms
        self.taps = {vm.name: host.tap(vm.name, vm.mac) for vm in vms}

    def _boot(self) -> None:
        source = () if self.origin is Origin.DECLARED else ("network", NAME)
        consoles = {}
        for vm in self.design.vms:
            self.host.define(vm.name, Nic(vm.mac, "dhcp", *source))
            consoles[vm.name] = self.host.start(vm.name)
        self.guests |= consoles
        for vm in self.design.vms:
            guest = consoles[vm.name]
            guest.wait_for(" is ready")
            until(lambda guest=guest, vm=vm: address_of(guest) == vm.address, f"{vm.name} has its lease")
            guest.run(_STOP_POLLING)

    def _apply(self, text: str) -> None:
        self.file.write_text(text)
        self.stack.apply(self.file)

    def _wait_until_well(self) -> None:
        def is_well() -> bool:
            parts = self.stack.get("/health")
            is_healthy = all(part["health"] in ("ok", "inactive") for part in parts)
            nics = [nic for vm in self.stack.get("/vms") for nic in vm["nics"]]
            statuses = [nic["status"] for nic in nics if nic["addresses"]]
            if self.origin is Origin.CLIENT:
                statuses = ["in-sync" for client in self.stack.get("/vpn-clients") if client["connected"]]
            return is_healthy and statuses == ["in-sync"] * len(self.design.vms) and self.stack.in_sync(NAME)

        until(is_well, f"the {self.origin} VMs are plugged and reply")

    def add_rules(self) -> None:
        self._apply(write_file(self.design, self.origin))
        self.has_rules = True
        self._wait_until_well()
        # The lists of connections need one that stays open.
        self.guests["db"].run(f"(sleep 9999 | netcat {self.design.web.address} {ECHO} &)")
