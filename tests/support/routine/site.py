"""The lab of the routine work, with its physical switch and the streams that run through it."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path as File
from random import Random

import yaml

from tests.support.lab import site as physical
from tests.support.lab.labs import Lab
from tests.support.routine import layout
from tests.support.routine.guest import Guest
from tests.support.routine.judge import LONGEST_GAP, RECOVERY_SECONDS, Announcement, judge
from tests.support.routine.layout import GUEST, HOSTS, OUTSIDE, PLACES, TOPOLOGY, VMS, Layout, Path
from tests.support.routine.neighbours import check_reached, keep_arp_entries
from tests.support.routine.streams import Stream, open_stream, open_stream_to_guest
from tests.support.soak.hosts import Host
from tests.support.soak.journal import Journal
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

DESK = "desk"
"""This machine is in the network of the VMs, on the physical LAN."""


class Site:
    def __init__(self, lab: Lab, journal: Journal) -> None:
        self.lab = lab
        self.journal = journal
        self.rng = Random(journal.seed)
        self.hosts = {name: Host(lab, name) for name in Layout().hosts}
        self.layout = Layout()
        self.vms = {name: Guest(lab, name) for name in VMS}
        self.guest = self.vms[GUEST]
        self.true_warnings: list[str] = []
        """The patterns of the warnings for which the present operation gives a cause."""
        self.generations = {1: self.layout}
        self.in_maintenance = ""
        self.roamer_host = PLACES["roamer"].host
        self.streams: dict[Path, Stream] = {}
        self._switch = physical.Site(lab)

    def start(self) -> None:
        """Set up the physical switch and the router behind it, and start the traffic."""
        for vm in self.vms.values():
            vm.start()
        self._switch.start()
        self._switch.machine(OUTSIDE, layout.VLANS["wan"], f"{layout.NEXT_HOP}/24", f"{layout.INTERNET}/32")
        self._switch.machine(DESK, layout.VLANS["pool"], "10.4.0.9/24")
        self._remove_vlans()
        for vm in self.vms.values():
            vm.wait_for_boot()
        until(self._has_avoided_faulty_host, "the host without a VLAN has left its gateways", scaled(60))
        self.open_streams()

    def _has_avoided_faulty_host(self) -> bool:
        """Check whether the missing VLAN has had its effect, which must not be blamed on a later change."""
        self.hosts[layout.HOST_WITHOUT_STAGE].get("/health")  # The check probes the VLANs at once.
        kept = {entity for entity, host in self.active_gateways() if host == layout.HOST_WITHOUT_STAGE}
        return kept == {"networks/stage"}  # It hears no other host there.

    def active_gateways(self) -> set[tuple[str, str]]:
        """Return (entity, host) for each gateway that a host has taken and not left."""
        active = set()
        for name in self.layout.hosts:
            events = self.lab.api(name, "/events:latest?kind=gateway&host=.")
            events.sort(key=lambda event: event["number"])
            latest = {event["entity"]: event["kind"] for event in events}
            active |= {(entity, name) for entity, kind in latest.items() if kind == "gateway.taken"}
        return active

    def close(self) -> None:
        while self.streams:
            self.streams.popitem()[1].close()
        for vm in self.vms.values():
            vm.stop()

    def any_host(self) -> Host:
        return self.hosts[self.rng.choice(HOSTS)]

    def host_of(self, role: str) -> str:
        if role in VMS:
            return self.vms[role].host
        return self.roamer_host if role == "roamer" else PLACES[role].host

    def end(self, role: str, version: Layout) -> str:
        return f"{role}:{self.vms[role].mac}" if role in VMS else f"{version.name(role)}:eth0"

    def namespace(self, role: str) -> File:
        if role in (OUTSIDE, DESK):
            return self._switch.namespace(role)
        return self.hosts[self.host_of(role)].namespace(self.layout.name(role))

    def follow(self, after: Layout) -> None:
        """Configure the VMs and the physical switch for a layout that has been applied."""
        if after.vlans["pool"] != self.layout.vlans["pool"]:
            self._switch.set_vlan(DESK, after.vlans["pool"])
        for name, vm in self.vms.items():
            vm.use_address(after.address(name))
        self.layout = after

    def check_neighbours(self) -> None:
        for namespace in map(self.namespace, (DESK, "mate")):
            keep_arp_entries(namespace)  # A renamed bridge gives its namespaces new devices.
            for vm in self.vms.values():
                check_reached(vm, namespace)

    @contextmanager
    def stopped_guest(self) -> Iterator[Guest]:
        """Stop the VM, and boot it after the block. Its streams end with it."""
        for path in [path for path in self.streams if path.server == GUEST]:
            self.streams.pop(path).close()
        self.true_warnings.append(rf"\(vm-interface, down\): .*VM {GUEST} .* is still booting")
        self.guest.stop()
        yield self.guest
        self.guest.start()
        self.guest.wait_for_boot()

    def migrate_guest(self, target: str) -> None:
        """Migrate the VM, and judge its streams before the announcement of a change can excuse a loss."""
        self.journal.note(f"  the VM moves from {self.guest.host} to {target}")
        streams = {path: stream for path, stream in self.streams.items() if path.server == GUEST}
        for stream in streams.values():
            stream.packets.start_again()
        downtime = self.guest.migrate(target)
        self.journal.count("migrations", "of the VM")
        ended_at = time.monotonic()
        for path, stream in streams.items():
            until(partial(stream.has_answer_since, ended_at), f"the packets {path} arrive", RECOVERY_SECONDS)
            gap = stream.take_longest_gap()
            self.journal.note(f"  {path} has lost {gap:.1f} s in a downtime of {downtime:.1f} s")
            assert gap <= LONGEST_GAP, f"the packets {path} were lost for {gap:.1f} s in a migration"

    def open_streams(self) -> None:
        """Start a stream on each path that lacks one. The path must work."""
        for path in self.layout.paths():
            if path in self.streams:
                continue
            try:
                self.streams[path] = self._open_stream(path)
            except OSError as error:
                raise AssertionError(f"no connection {path} can be opened") from error
            # The next plan can list the packets only if the switch has seen one.
            until(
                partial(self.streams[path].has_answer_since, 0.0),
                f"the packets {path} arrive",
                RECOVERY_SECONDS,
            )

    def _open_stream(self, path: Path) -> Stream:
        keep_arp_entries(self.namespace(path.client))
        if path.server == GUEST:
            return open_stream_to_guest(path, self.namespace(path.client), self.guest.address)
        keep_arp_entries(self.namespace(path.server))
        return open_stream(path, self.namespace(path.client), self.namespace(path.server))

    def judge_streams(self, announcement: Announcement, before: Layout) -> None:
        """Judge all streams at the same time, because each cut takes a second to confirm."""
        ended_at = time.monotonic()
        self._count_closed_connections(announcement)
        with ThreadPoolExecutor(len(self.streams)) as pool:
            verdicts = {}
            for path, stream in self.streams.items():
                ends = {self.end(role, before) for role in (path.client, path.server)}
                verdicts[path] = pool.submit(judge, path, stream, announcement, ends, ended_at)
        for path, verdict in verdicts.items():
            fate, doubts = verdict.result()
            for is_cut in doubts:
                category = "may cut, with a new VLAN ID" if announcement.depends_on_switch else "may cut"
                self.journal.count(category, "cut" if is_cut else "not cut")
            self.journal.count("streams", fate)
            if fate == "cut":
                self.journal.note(f"  {path} is cut")
                self.streams.pop(path).close()
            elif path not in self.layout.paths():
                assert path == layout.BY_THE_SAME_PORT, f"{path} still works, although the file forbids it"
                self.streams.pop(path).close()

    def _count_closed_connections(self, announcement: Announcement) -> None:
        """Count the listed connections of former streams, whose end the switch could not see."""
        listed = announcement.listed()
        for stream in self.streams.values():
            listed -= {stream.connection.sockets, stream.packets.sockets}
        for protocol, _ in listed:
            self.journal.count("listed, but closed before", protocol)

    def _remove_vlans(self) -> None:
        port = f"uplink{HOSTS.index(layout.HOST_WITHOUT_STAGE) + 1}-0"
        matches = [f"vlan id {vlan}" for vlan in layout.MISSING_VLANS]
        for direction in ("iifname", "oifname"):
            matches.append(f"{direction} {port} vlan id {layout.VLANS['stage']}")
        commands = [
            "add table bridge switch",
            "add chain bridge switch ports { type filter hook forward priority 0; }",
            *(f"add rule bridge switch ports {match} drop" for match in matches),
        ]
        self._switch.run("nft", "; ".join(commands))


@contextmanager
def running_site(directory: File, journal: Journal) -> Iterator[Site]:
    lab = Lab(directory / f"{TOPOLOGY}.yaml")
    lab.file.write_text(yaml.safe_dump(Layout().document()))
    with lab.running("--libvirt"), closing(Site(lab, journal)) as site:
        site.start()
        yield site
