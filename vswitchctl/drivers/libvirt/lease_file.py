"""Read libvirt's DHCP leases, and write its lease file (BRIDGE.status) where vswitchctl serves DHCP.

The file is written directly, because libvirt has no API for adding a lease and does not serve DHCP on
vswitchctl networks.

libvirt reads the file for each lease query, and deletes it with the network (see src/network/bridge_driver.c
in libvirt 9.0 and 11.3).
"""

import fcntl
import json
import math
import os
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.model.state.joined_nics import is_ours

DIRECTORY: Final = Path("/var/lib/libvirt/dnsmasq")

HELPER_LOCK: Final = Path("/run/leaseshelper.pid")

NEVER_EXPIRES: Final = 0
LEASE_SECONDS: Final = 3600


class Lease(NamedTuple):
    """A DHCP lease, consisting of a MAC address and an IP address.

    The VM's name is left out, so that the host does not resolve tenants' names through libvirt's NSS module.
    """

    mac: str
    address: str


def write_leases(network: LibvirtNetwork, leases: Sequence[Lease]) -> None:
    """Replace the DHCP leases that libvirt reports for a network. Raises OSError.

    The function does nothing unless vswitchctl created the network in this host's system libvirt.
    """
    file = _find_file(network)
    if file is None or not is_ours(network.uuid):
        return
    if not leases:
        file.unlink(missing_ok=True)
        return
    entries = [{"ip-address": ip, "mac-address": mac, "expiry-time": NEVER_EXPIRES} for mac, ip in leases]
    _replace(file, entries)


def renew_leases(network: LibvirtNetwork, leases: Mapping[Lease, str]) -> None:
    """Keep leases, each with a host name, among libvirt's own in an adopted network. Raises OSError.

    They expire like the others, so nothing has to delete them when the network is given back.
    """
    file = _find_file(network)
    if file is not None:
        with _locked():
            _renew(file, leases)


@contextmanager
def _locked() -> Iterator[None]:
    """Take the lock with which libvirt's helper rewrites a lease file (main in src/network/leaseshelper.c).

    Each holder deletes the lock's file, so a lock on a file that has lost its name counts for nothing.
    """
    while True:
        with HELPER_LOCK.open("ab") as lock:
            fcntl.lockf(lock, fcntl.LOCK_EX, 1)
            try:
                is_current = os.path.samestat(os.fstat(lock.fileno()), HELPER_LOCK.stat())
            except FileNotFoundError:
                continue
            if is_current:
                try:
                    yield
                finally:
                    HELPER_LOCK.unlink(missing_ok=True)
                return


def _renew(file: Path, leases: Mapping[Lease, str]) -> None:
    former = _read_entries(file)
    now = int(time.time())
    renewed = {}
    for (mac, address), name in leases.items():
        entry = former.get(address, {})
        if entry.get("mac-address") != mac:
            entry = {"ip-address": address, "mac-address": mac, "hostname": name}
        if NEVER_EXPIRES < entry.get("expiry-time", now) < now + LEASE_SECONDS / 2:
            renewed[address] = entry | {"expiry-time": now + LEASE_SECONDS}
    if renewed:
        _replace(file, list((former | renewed).values()))


def read_leases(network: LibvirtNetwork) -> list[Lease]:
    """Return the leases of a network that have not expired, the latest last. Raises OSError."""
    file = _find_file(network)
    entries = _read_entries(file) if file else {}
    expiries = {address: entry.get("expiry-time") or math.inf for address, entry in entries.items()}
    current = [address for address, expiry in expiries.items() if expiry >= time.time()]
    current.sort(key=expiries.__getitem__)
    return [Lease(entries[address].get("mac-address", ""), address) for address in current]


def read_static_hosts(network: LibvirtNetwork) -> list[Lease]:
    """Return the IPv4 addresses that a network reserves by MAC address. Raises OSError.

    `virsh net-update` sends no event, but rewrites this file for dnsmasq (hostsfileAdd in
    src/util/virdnsmasq.c).
    """
    file = DIRECTORY / f"{network.name}.hostsfile"
    if _find_file(network) is None or not file.exists():
        return []
    entries = re.findall(r"^([0-9A-Fa-f:]+),([0-9.]+)(?:,|$)", file.read_text(errors="replace"), re.MULTILINE)
    return [Lease(normalise_mac(mac), address) for mac, address in entries]


def normalise_mac(text: str) -> str:
    """Normalise the MAC address of a static host, which libvirt keeps as it was typed."""
    return text and ":".join(byte.zfill(2) for byte in text.lower().split(":"))


def _read_entries(file: Path) -> dict[str, dict[str, Any]]:
    try:
        entries = json.loads(file.read_bytes() or "[]") if file.exists() else []
        return {str(ip_address(entry["ip-address"])): entry for entry in entries}
    except (ValueError, KeyError, TypeError) as error:
        raise OSError(f"{file} is not a list of leases") from error


def _find_file(network: LibvirtNetwork) -> Path | None:
    uri = urlsplit(network.uri)
    if uri.hostname or uri.path != "/system" or "/" in network.bridge:
        return None
    return DIRECTORY / f"{network.bridge}.status"


def _replace(file: Path, entries: Sequence[object]) -> None:
    content = json.dumps(entries).encode()
    with suppress(FileNotFoundError):
        if file.read_bytes() == content:
            return
    # The lease file must be world-readable, because libvirt's NSS module runs in the processes of any user.
    # libvirt's NSS module fails if any *.status file is unreadable.
    with suppress(FileExistsError):
        DIRECTORY.mkdir()
        DIRECTORY.chmod(0o755)
    draft = file.with_suffix(".new")
    try:
        draft.write_bytes(content)
        draft.chmod(0o644)
        draft.replace(file)
    finally:
        draft.unlink(missing_ok=True)
