"""Read the state of the kernel and the file system for `vswitchctl doctor`."""

import contextlib
import ctypes
import fcntl
import gzip
import os
import re
import socket
import stat
import struct
import time
from collections.abc import Collection, Iterable, Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import Literal

import vswitchctl
from vswitchctl.cluster.daemons.ports import is_absent
from vswitchctl.drivers import send_buffer
from vswitchctl.drivers.capabilities import read_capabilities
from vswitchctl.drivers.conntrack.helper_modules import missing_helper_modules
from vswitchctl.drivers.netlink.neighbours import read_cache_limit
from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.model.state.host_facts import (
    BUFFER_LIMIT,
    NEIGHBOUR_LIMIT,
    TERMINAL_LIMIT,
    FileFact,
    KernelFacts,
)
from vswitchctl.runtime import sandbox
from vswitchctl.runtime.differences import without_none
from vswitchctl.settings import Settings

MODULES = {
    "veth": "CONFIG_VETH", "bridge": "CONFIG_BRIDGE", "tun": "CONFIG_TUN",
    "nf_conntrack": "CONFIG_NF_CONNTRACK", "openvswitch": "CONFIG_OPENVSWITCH",
    "act_mirred": "CONFIG_NET_ACT_MIRRED",
}  # fmt: skip
"""`MODULES` maps each checked kernel module to the option that builds the module into the kernel."""

SYSCTLS = ("net.ipv4.conf.all.rp_filter",)

_MODULE_FILE = re.compile(r"([\w-]+)\.ko[.\w]*(?::|$)", re.MULTILINE)
"""This pattern extracts 'veth' from a line such as 'kernel/drivers/net/veth.ko' or '.../veth.ko.xz:'."""

_IFREQ = struct.Struct("16sI12x")
"""struct ifreq has 16 bytes for the NUL-terminated name of a device, followed by the MTU and padding."""

_MAX_DEVICE_NAME_BYTES = 15

_SIOCGIFMTU = 0x8921
"""This ioctl request reads the MTU of a device. It is defined in linux/sockios.h."""

_TIME_ERROR = 5
"""adjtimex(2) returns this value if the clock is not synchronised."""

_TIMEX_SIZE = 208
"""The size in bytes of struct timex (linux/timex.h).

If the struct is filled with zeros, adjtimex(2) reads the clock's state without changing it.
"""


def kernel_facts(*, with_modules: bool = True) -> KernelFacts:
    """Read the kernel's modules, clock and settings. Raise OSError if /proc cannot be read.

    The search for modules that are not loaded is slow, so it is skipped without `with_modules`, as are the
    limits that only `doctor` judges.
    """
    loaded = frozenset(name for name in MODULES if Path("/sys/module", name).is_dir())
    found = (*_list_installed_modules(), *_list_built_in_modules()) if with_modules else ()
    return KernelFacts(
        loaded=loaded,
        found=frozenset(found),
        capabilities=read_capabilities(),
        synchronised=_is_clock_synchronised(),
        now=time.time(),
        built=Path(vswitchctl.__file__).stat().st_mtime,
        sysctls=_read_sysctls(),
        shared_limits=_read_shared_limits() if with_modules and sandbox.is_in_use() else {},
        connections=_read_conntrack_usage(),
        missing_helper_modules=missing_helper_modules() if with_modules else frozenset(),
    )


def _list_installed_modules() -> Iterator[str]:
    """Yield the networking modules (from `MODULES`) that are installed for the running kernel.

    The files modules.dep and modules.builtin list the installed modules (depmod(8)).
    """
    directory = Path("/lib/modules", os.uname().release)
    for file in ("modules.dep", "modules.builtin"):
        with contextlib.suppress(OSError):
            listing = (directory / file).read_text()
            for file_stem in _MODULE_FILE.findall(listing):
                module = file_stem.replace("-", "_")  # A module's name has '_' where its file may have '-'.
                if module in MODULES:
                    yield module


def _list_built_in_modules() -> Iterator[str]:
    with contextlib.suppress(OSError):
        text = gzip.decompress(Path("/proc/config.gz").read_bytes()).decode()
        yield from (name for name, option in MODULES.items() if f"\n{option}=y\n" in text)


def _is_clock_synchronised() -> bool | None:
    """Return whether the clock is synchronised, or None if the state is unknown.

    The marker file of systemd-timesyncd is checked first, and the kernel is queried if the file is missing.
    """
    if not sandbox.warns_of_host():
        return None
    if Path("/run/systemd/timesync/synchronized").exists():
        return True
    libc = ctypes.CDLL(None, use_errno=True)
    state = libc.adjtimex(ctypes.create_string_buffer(_TIMEX_SIZE))
    return None if state < 0 else bool(state != _TIME_ERROR)


def _read_sysctls() -> dict[str, str]:
    values = {name: _read_sysctl(name) for name in SYSCTLS}
    return without_none(values)


def _read_shared_limits() -> dict[str, int]:
    return {
        NEIGHBOUR_LIMIT: read_cache_limit(),
        TERMINAL_LIMIT: int(_read_sysctl(TERMINAL_LIMIT) or 0),
        BUFFER_LIMIT: send_buffer.read_limit(),
    }


def _read_sysctl(name: str) -> str | None:
    try:
        return Path("/proc/sys", *name.split(".")).read_text().strip()
    except OSError:
        return None


def _read_conntrack_usage() -> tuple[int, int] | None:
    """Return the number of conntrack entries in this network namespace, and the kernel's limit."""
    used = _read_sysctl("net.netfilter.nf_conntrack_count")
    maximum = _read_sysctl("net.netfilter.nf_conntrack_max")
    return None if used is None or maximum is None else (int(used), int(maximum))


def file_fact(path: Path, kind: Literal["directory", "socket", "database"]) -> FileFact:
    """Return the mode, owner and size of a file. The mode is None if the file does not exist.

    Raise OSError if access is denied.
    """
    try:
        status = path.stat()
    except FileNotFoundError:
        return FileFact(path, kind)
    return FileFact(path, kind, mode=stat.S_IMODE(status.st_mode), uid=status.st_uid, size=status.st_size)


def device_mtus(names: Collection[str]) -> dict[str, int]:
    """Return the MTU of each named device that exists in this network namespace (netdevice(7))."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as ioctl_socket:
        return dict(_read_mtus(ioctl_socket, names))


def _read_mtus(ioctl_socket: socket.socket, names: Iterable[str]) -> Iterator[tuple[str, int]]:
    for name in names:
        request = _IFREQ.pack(name.encode()[:_MAX_DEVICE_NAME_BYTES], 0)
        with contextlib.suppress(OSError):  # Skip a missing device. Another check reports it.
            _, mtu = _IFREQ.unpack_from(fcntl.ioctl(ioctl_socket, _SIOCGIFMTU, request))
            yield name, mtu


def absent_addresses(settings: Settings) -> dict[str, str]:
    """Find the configured listen addresses that are not assigned to any interface of this host.

    This can happen while the host waits for a DHCP lease. The result is keyed by setting name. The
    address of a host in a managed cluster is left out, because `address_facts.py` checks it.
    """
    peer_addresses = [] if settings.has_joined_cluster else settings.peer_listen.split()
    listen_settings = {"api_listen": settings.api_addresses, "peer_listen": peer_addresses}
    absent_by_setting = {}
    for setting, texts in listen_settings.items():
        addresses = [_parse_address(text) for text in texts]
        absent = ", ".join(address for address in addresses if is_absent(address))
        if absent:
            absent_by_setting[setting] = absent
    return absent_by_setting


def _parse_address(text: str) -> str:
    """Extract the IP address from 'ADDRESS', 'ADDRESS:PORT' or '[ADDRESS]:PORT'."""
    # The whole text is tried first, because the end of a bare IPv6 address can look like a port.
    for address in (text, split_socket_address(text).host):
        with contextlib.suppress(ValueError):
            return str(ip_address(address.removeprefix("[").removesuffix("]")))
    return ""  # Ignore an invalid listen address, because the daemon reports it at startup.
