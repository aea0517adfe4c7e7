"""A real VM of the routine work, which joins a network through libvirt and never announces its address."""

import re
from contextlib import closing
from itertools import count
from uuid import uuid4

from tests.support.lab.labs import Lab
from tests.support.routine.layout import PLACES, SUBNETS
from tests.support.vms.console import Console
from tests.support.vms.domain import Nic, domain
from tests.support.waiting import until

_MAC_NUMBERS = count(1)


class Guest:
    def __init__(self, lab: Lab, name: str) -> None:
        self._lab = lab
        self.name = name
        self.host, self._network, self.address = PLACES[name]
        self.port_group = "default"
        self._gateway = f"{SUBNETS[self._network]}.1"
        self._console_path = f"/run/{name}.console"
        self._take_new_identity()

    def start(self) -> None:
        until(lambda: self._network in self._virsh("net-list"), "libvirt has the network")
        settings = f"{self.address}/24,{self._gateway}"
        nic = Nic(self.mac, settings, "network", self._network, portgroup=self.port_group)
        xml = domain(self.name, [nic], self._console_path)
        file = self._lab.file.with_name(f"{self.name}.xml")
        file.write_text(xml.replace("</name>", f"</name><uuid>{self._uuid}</uuid>"))
        self._virsh("define", str(file))
        self._virsh("start", self.name)

    def wait_for_boot(self) -> None:
        with self._console() as console:
            console.wait_for_shell()

    def use_address(self, address: str) -> None:
        if address == self.address:
            return
        with self._console() as console:
            assert console.succeeds(
                f"ip address del {self.address}/24 dev eth0 && ip address add {address}/24 dev eth0 && "
                f"ip route add default via {self._gateway}"
            )
        self.address = address

    def migrate(self, target: str) -> float:
        """Return the downtime in seconds. `GuestLab.migrate_command` explains why its limit is raised."""
        self._virsh("migrate-setmaxdowntime", self.name, "5000")
        output = self._lab.run(self.host, "vswitchctl", "migrate", self.name, "--to", target)
        self.host = target
        reported = re.search(r"(\d+) ms\b", output)
        return int(reported[1]) / 1000 if reported else 0.0

    def stop(self) -> None:
        self._lab.on(self.host, "virsh", "-q", "destroy", self.name)

    def delete(self) -> None:
        """Undefine the stopped VM, so that the next start creates another one of the same name."""
        self._virsh("undefine", self.name)
        self._take_new_identity()

    def _take_new_identity(self) -> None:
        self._uuid = uuid4()
        self.mac = "52:54:00:aa:" + next(_MAC_NUMBERS).to_bytes(2).hex(":")

    def _console(self) -> closing[Console]:
        return closing(Console(self._lab.machine(self.host).path(self._console_path)))

    def _virsh(self, *arguments: str) -> str:
        return self._lab.run(self.host, "virsh", "-q", *arguments)
