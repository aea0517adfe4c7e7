"""Keep the static hosts of an adopted libvirt network, and record which of them vswitchctl has written.

libvirt's <host> element has no room for a mark, so a file beside libvirt's own state lists our entries, and
the owner's entries that they have displaced. It is written before libvirt is changed, and corrected from
libvirt's state, so a crash loses nothing. An entry that the file does not list is the owner's.

A network has a live and a saved definition, which may differ. Each is read and changed by itself.
"""

import socket
import threading
import xml.etree.ElementTree as ET
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack
from copy import deepcopy
from dataclasses import dataclass, field
from functools import partial
from ipaddress import IPv4Address, IPv4Interface
from pathlib import Path
from typing import Any, Final, NamedTuple

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.drivers.libvirt.network_definition import list_dhcp_elements, open_network, parse_host
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains
from vswitchctl.runtime.boot_clock import boot_id

RECORD_FILE: Final = Path("/var/lib/libvirt/vswitchctl-static-hosts.json")

_LOCK: Final = threading.Lock()


class FixedAddress(NamedTuple):
    """An IPv4 address that a topology gives to the VM `name`. `mac` is empty while the VM does not exist.

    Unless it `is_needed`, the address only keeps the static host that it already has.
    """

    ip: str
    mac: str
    name: str = ""
    is_needed: bool = True


@dataclass(frozen=True)
class StaticHost:
    """A <host> element of <dhcp>. `text` is the whole element."""

    mac: str
    name: str
    ip: str
    text: str = field(compare=False)

    @classmethod
    def of(cls, node: ET.Element) -> StaticHost:
        return cls(*parse_host(node), ET.tostring(node, encoding="unicode").strip())

    def __str__(self) -> str:
        attributes = {"mac": self.mac, "name": self.name, "ip": self.ip}
        return f"<host {' '.join(f'{key}={value!r}' for key, value in attributes.items() if value)}/>"

    def excludes(self, other: StaticHost) -> bool:
        """Check whether libvirt would refuse the two together (virNetworkDefUpdateIPDHCPHost)."""
        pairs = (self.mac, other.mac), (self.name, other.name), (self.ip, other.ip)
        return any(own and own == theirs for own, theirs in pairs)


class Clash(NamedTuple):
    """A static host of the owner that stands in the way of a fixed address. `scope` is an option of virsh."""

    fixed: FixedAddress
    host: StaticHost
    scope: str


@dataclass
class Changes:
    """The static hosts that vswitchctl has written and displaced in one definition."""

    written: list[StaticHost] = field(default_factory=list)
    displaced: list[StaticHost] = field(default_factory=list)


@dataclass
class Record:
    """The changes of one network. `run` identifies the start of the network to which `live` belongs."""

    saved: Changes = field(default_factory=Changes)
    live: Changes = field(default_factory=Changes)
    run: str = ""

    def __bool__(self) -> bool:
        return not self.saved == self.live == Changes()


def record_file(path: Path = RECORD_FILE) -> SavedModel[dict[str, Record]]:
    return SavedModel(path, dict[str, Record], "the static hosts in libvirt count as its owner's")


def list_changed_networks() -> list[str]:
    """Return the names of the libvirt networks that have changes of ours. Raises OSError."""
    return list(record_file().load() or ())


def list_written(network: str) -> set[StaticHost]:
    record = (record_file().read() or {}).get(network, Record())
    return {*record.saved.written, *record.live.written}


def forget_network(name: str) -> None:
    """Delete the record of a network that libvirt no longer has. Raises OSError."""
    with _LOCK:
        _store(name, Record())


def find_clashes(network: LibvirtNetwork, addresses: Collection[FixedAddress]) -> list[Clash]:
    """Return the static hosts of the owner that these addresses would displace. Raises ApplyError."""
    clashes: list[Clash] = []
    with _LOCK, open_network(network) as handle:
        record = (record_file().read() or {}).get(network.name, Record())
        for definition in _read_definitions(handle, record, save=lambda: None):
            for fixed in definition.select(addresses):
                clashes += definition.find_clashes(fixed)
    return clashes


def update_static_hosts(
    network: LibvirtNetwork,
    addresses: Collection[FixedAddress],
    *,
    may_displace: Collection[str] = (),
    with_names: bool = False,
) -> list[Clash]:
    """Give each address a static host, undo all other changes of ours, and return the clashes that remain.

    Only an IP address in `may_displace` replaces a static host of the owner. Raises ApplyError or OSError.
    """
    clashes: list[Clash] = []
    with _LOCK, open_network(network) as handle, ExitStack() as steps:
        record = (record_file().load() or {}).get(network.name, Record())
        save = partial(_store, network.name, record)

        def update(definition: _Definition) -> None:
            clashes.extend(definition.update(addresses, may_displace, with_names))

        steps.callback(save)
        for definition in _read_definitions(handle, record, save):
            steps.callback(update, definition)
    return clashes


def undo_static_hosts(domains: ObservedDomains) -> list[str]:
    """Undo the changes of all networks, and return a message for each failure."""
    failures = []
    for name in record_file().read() or ():
        network = domains.network(name)
        try:
            if network is not None:
                update_static_hosts(network, ())
            elif domains.silent:
                failures.append(f"the static hosts of libvirt network '{name}': libvirt does not reply")
            else:
                forget_network(name)
        except (ApplyError, OSError) as error:
            failures.append(f"the static hosts of libvirt network '{name}': {error}")
    return failures


def _store(name: str, record: Record) -> None:
    file = record_file()
    before = file.load() or {}
    records = {key: value for key, value in {**before, name: record}.items() if value}
    if records != before:
        file.store(records)


def _read_definitions(handle: Any, record: Record, save: Callable[[], None]) -> list[_Definition]:
    definitions = []
    run = _identify_run(handle) if handle.isActive() else ""
    if run != record.run:  # A start makes the saved definition the live one.
        record.live = deepcopy(record.saved) if run else Changes()
        record.run = run
    if run:
        definitions.append(_Definition(handle, record.live, save, is_live=True))
    if handle.isPersistent():
        definitions.append(_Definition(handle, record.saved, save, is_live=False))
    else:
        record.saved = Changes()
    return definitions


def _identify_run(handle: Any) -> str:
    """Return a text that changes with each start of a network, which creates a new bridge."""
    return f"{boot_id()} {socket.if_nametoindex(handle.bridgeName())}"


class _Definition:
    """The live or the saved static hosts of a network. libvirt allows one IPv4 DHCP server in it."""

    def __init__(self, handle: Any, changes: Changes, save: Callable[[], None], *, is_live: bool) -> None:
        self._handle = handle
        self._changes = changes
        self._save = save
        self._is_live = is_live
        root = xml.read(handle.XMLDesc(0 if is_live else libvirt.VIR_NETWORK_XML_INACTIVE))
        self._index, ip = next(list_dhcp_elements(root), (-1, None))
        self._subnet = None if ip is None else IPv4Interface(xml.parse_address(ip)).network
        self._hosts = [] if ip is None else [StaticHost.of(node) for node in ip.findall("dhcp/host")]
        self._drop_outdated_changes()

    def _drop_outdated_changes(self) -> None:
        changes = self._changes
        changes.written = [host for host in dict.fromkeys(changes.written) if host in self._hosts]
        # An entry does not return if it is there, or if the owner has put another in its place.
        foreign = [host for host in self._hosts if host not in changes.written]
        missing = [host for host in changes.displaced if not any(map(host.excludes, foreign))]
        changes.displaced = [host for host in dict.fromkeys(missing) if self._serves(host.ip)]

    def _serves(self, ip: str) -> bool:
        return self._subnet is not None and IPv4Address(ip) in self._subnet

    def select(self, addresses: Iterable[FixedAddress]) -> Iterator[FixedAddress]:
        """Yield the needed addresses, one for each NIC, beginning with the VMs that exist."""
        macs = set[str]()
        for fixed in sorted(addresses, key=lambda fixed: not fixed.mac):
            if fixed.is_needed and self._serves(fixed.ip) and fixed.mac not in macs:
                macs.update(filter(None, [fixed.mac]))
                yield fixed

    def _find_rivals(self, fixed: FixedAddress) -> list[StaticHost]:
        return [host for host in self._hosts if host.ip == fixed.ip or host.mac == fixed.mac != ""]

    def _is_met(self, fixed: FixedAddress) -> bool:
        for host in self._find_rivals(fixed):
            # While a VM is absent, our last entry keeps its address from other VMs.
            is_for_nic = host.mac == fixed.mac if fixed.mac else host in self._changes.written
            if host.ip == fixed.ip and is_for_nic:
                return True
        return False

    def find_clashes(self, fixed: FixedAddress) -> list[Clash]:
        rivals = () if self._is_met(fixed) else self._find_rivals(fixed)
        scope = "--live" if self._is_live else "--config"
        return [Clash(fixed, host, scope) for host in rivals if host not in self._changes.written]

    def update(
        self, addresses: Collection[FixedAddress], may_displace: Collection[str], with_names: bool
    ) -> list[Clash]:
        remaining: list[Clash] = []
        for fixed in self.select(addresses):
            clashes = self.find_clashes(fixed)
            if clashes and fixed.ip not in may_displace:
                remaining += clashes
            elif not self._is_met(fixed):
                self._write(fixed, [clash.host for clash in clashes], with_names)
        by_ip = {fixed.ip: fixed for fixed in addresses}
        for host in self._changes.written:
            user = by_ip.get(host.ip)
            if user is None or user.mac not in ("", host.mac):
                self._remove(host)
        for host in self._changes.displaced:
            if not any(map(host.excludes, self._hosts)):
                self._replace((), host)
        return remaining

    def _write(self, fixed: FixedAddress, displaced: Sequence[StaticHost], with_names: bool) -> None:
        rivals = self._find_rivals(fixed)
        # The NIC keeps the name and the lease time of its former entry.
        former = next((host for host in rivals if host.mac == fixed.mac != ""), None)
        node = ET.Element("host") if former is None else xml.read(former.text)
        node.set("mac", fixed.mac or _placeholder_mac(fixed.ip))
        node.set("ip", fixed.ip)
        is_named = with_names or any(host.name == fixed.name for host in rivals)
        is_free = all(host.name != fixed.name for host in self._hosts if host not in rivals)
        if fixed.name and is_named and is_free:
            node.attrib.setdefault("name", fixed.name)
        host = StaticHost.of(node)
        self._changes.written = [*self._changes.written, host]
        self._changes.displaced = [*self._changes.displaced, *displaced]
        self._save()
        self._replace(rivals, host)

    def _remove(self, host: StaticHost) -> None:
        """Put a displaced entry back in the place of ours, if only ours has kept it out."""
        for displaced in self._changes.displaced:
            if list(filter(displaced.excludes, self._hosts)) == [host]:
                self._replace([host], displaced)
                return
        self._replace([host], None)

    def _replace(self, old: Sequence[StaticHost], new: StaticHost | None) -> None:
        """Change the first old entry in place, so that the order of the definition stays."""
        for host in old if new is None else old[1:]:
            self._call(libvirt.VIR_NETWORK_UPDATE_COMMAND_DELETE, host)
            self._hosts.remove(host)
        if new is not None and old:
            self._call(libvirt.VIR_NETWORK_UPDATE_COMMAND_MODIFY, new)
            self._hosts[self._hosts.index(old[0])] = new
        elif new is not None:
            self._call(libvirt.VIR_NETWORK_UPDATE_COMMAND_ADD_LAST, new)
            self._hosts.append(new)
        self._drop_outdated_changes()

    def _call(self, command: int, host: StaticHost) -> None:
        flag = libvirt.VIR_NETWORK_UPDATE_AFFECT_CONFIG
        if self._is_live:
            flag = libvirt.VIR_NETWORK_UPDATE_AFFECT_LIVE
        self._handle.update(command, libvirt.VIR_NETWORK_SECTION_IP_DHCP_HOST, self._index, host.text, flag)


def _placeholder_mac(ip: str) -> str:
    """Return a locally administered address, with which a static host keeps an address for a future VM."""
    return f"02:76:{IPv4Address(ip).packed.hex(':')}"
