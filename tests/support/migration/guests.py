"""A lab whose hosts run guests, and move them as virsh does."""

import csv
import re
import subprocess
from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.vms.console import Console
from tests.support.vms.domain import Nic, domain
from tests.support.waiting import until

HYPERVISORS = ("hv1", "hv2")

OTHER = dict(zip(HYPERVISORS, reversed(HYPERVISORS), strict=True))

INTENT = "/run/vswitchctl/intent.sock"


class GuestLab(Lab):
    """`virsh` is on a host."""

    def __init__(self, file: Path) -> None:
        super().__init__(file)
        self._guests: dict[str, Nic] = {}

    def management(self, host: str) -> str:
        """Its address in the management network."""
        return next(one.management for one in self.view().hosts if one.name == host)

    def virsh(self, host: str, *argv: str) -> str:
        return self.run(host, "virsh", "-q", *argv)

    def define(
        self, host: str, name: str, mac: str, address: str, bridge: str = "", network: str = ""
    ) -> None:
        """bridge: of Open vSwitch, that libvirt itself plugs it into; without, its TAP is left to others.

        network: of libvirt, that its NIC names.
        """
        nic = Nic(mac, address, "bridge", bridge, openvswitch=True) if bridge else Nic(mac, address)
        nic = Nic(mac, address, "network", network, offload=True) if network else nic
        self.define_with_nics(host, name, nic)

    def define_with_nics(self, host: str, name: str, *nics: Nic) -> None:
        """Define a guest. The other methods know it by its first NIC."""
        file = self.file.parent / f"{self.name}-{name}.xml"
        file.write_text(domain(name, nics, f"/run/{name}.console"))
        try:
            self.virsh(host, "define", str(file))
        finally:
            file.unlink()
        self._guests[name] = nics[0]

    def boot(self, host: str, name: str) -> None:
        """Start a defined guest, and wait until it answers."""
        self.virsh(host, "start", name)
        self.console(host, name).wait_for(" is ready")

    def console(self, host: str, name: str) -> Console:
        """The guest's, where it runs."""
        return Console(self.machine(host).path(f"/run/{name}.console"))

    def migrate(self, name: str, source: str, target: str, *options: str) -> None:
        """As a person would, with virsh."""
        self.run(source, *self.migrate_command(name, source, target, *options))

    def migrate_command(self, name: str, source: str, target: str, *options: str) -> tuple[str, ...]:
        """Prepare a migration; returns the command for the source host.

        Before 9.0, QEMU misses some of what an emulated CPU writes while its memory is copied ("Fix migration
        dirty bitmap coherency with TCG memory access"). So it may stop the guest for as long as that takes.
        """
        self.virsh(source, "migrate-setmaxdowntime", name, "5000")
        address = self.management(target)
        uris = f"qemu+tcp://{address}/system", f"tcp://{address}"
        return "virsh", "-q", "migrate", "--live", *options, name, *uris

    def migrate_encrypted(self, name: str, source: str, target: str) -> None:
        """Migrate any VM with the options of libvirt that `vswitchctl migrate` chooses."""
        self.virsh(source, "migrate-setmaxdowntime", name, "5000")  # See `migrate_command`.
        uri = f"qemu+tls://{self.management(target)}/system"
        self.virsh(source, "migrate", "--live", "--p2p", "--tunnelled", name, uri)

    def where(self, name: str) -> str:
        """The host that a guest runs on."""
        running = ("list", "--name", "--state-running")
        (host,) = (host for host in HYPERVISORS if name in self.virsh(host, *running).split())
        return host

    def connections(self, host: str, name: str, leased: str = "") -> str:
        """Those of a guest that a host knows. Its former host forgets a ping after 30 s.

        leased: its address, where it has one by DHCP.
        """
        address = leased or self._guests[name].net.partition("/")[0]
        return self.run(host, "sh", "-c", f"ovs-appctl dpctl/dump-conntrack | grep -w {address}; true")

    def ported(self, host: str, name: str) -> bool:
        """Whether a guest has a port on a host."""
        nic = f'external_ids:attached-mac="{self._guests[name].mac}"'
        return bool(self.run(host, "ovs-vsctl", "--bare", "--columns=name", "find", "interface", nic))

    def moves(self, name: str) -> set[str]:
        """A guest's rows of table Move. Seals and other guests are left out, as they change at any time."""
        rows = self.run("hv1", "ovsdb-client", "dump", "-f", "csv", f"unix:{INTENT}", "vswitchctl", "Move")
        return {
            str(row)
            for row in csv.DictReader(rows.splitlines()[1:])
            if row["node"] == name and row["host"] != '""'
        }

    def left(self, host: str, name: str) -> str:
        """What a host has of a guest that is on another one: its port, flows, announcement."""
        mac = self._guests[name].mac
        return self.run(
            host,
            "sh",
            "-c",
            f"ovs-vsctl --bare --columns=name find interface external_ids:attached-mac='\"{mac}\"';"
            f" for bridge in $(ovs-vsctl list-br); do"
            f"   ovs-ofctl -O OpenFlow14 dump-flows $bridge | grep in_port=.*,dl_src={mac}; done;"
            f" ovsdb-client dump unix:{INTENT} vswitchctl Arrival | grep -w {name}; true",
        )

    def at_peer(self, *argv: str) -> bool:
        """Whether a command succeeds where the guests' peer is."""
        return self.succeeds("hv3", "ip", "netns", "exec", "peer", *argv)

    def pinged(self, name: str, patience: int = 1) -> bool:
        """Whether a guest answers its peer within these seconds."""
        return self.at_peer("ping", "-c1", f"-W{patience}", self._guests[name].net.partition("/")[0])

    def pinging(self, name: str) -> subprocess.Popen[str]:
        """Ping a guest from its peer, until the `with` block of the result closes the standard input."""
        address = self._guests[name].net.partition("/")[0]
        script = f"ping -q {address} & read line; kill $!"
        return self.process("hv3", "ip", "netns", "exec", "peer", "sh", "-c", script)

    def leader(self) -> str:
        """The host of the database cluster's leader, once all members name one and one has that role."""
        asked = ("ovs-appctl", "-t", "/run/vswitchctl/intent.ctl", "cluster/status", "vswitchctl")
        said: dict[str, str] = {}

        def elected() -> bool:
            said.update((host, self.output(host, *asked)) for host in (*HYPERVISORS, "hv3"))
            known = all(re.search(r"^Leader: (?!unknown)", one, re.M) for one in said.values())
            return known and any("Role: leader" in one for one in said.values())

        until(elected, "the databases have a leader")
        return next(host for host, one in said.items() if "Role: leader" in one)

    def end_guests(self) -> None:
        for host in (one.name for one in self.view().hosts):
            for name in self._guests:
                self.succeeds(host, "virsh", "-q", "destroy", name)
