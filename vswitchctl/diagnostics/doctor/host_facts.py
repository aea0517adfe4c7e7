"""Facts of the kernel and the file system, for `vswitchctl doctor`. Nothing is changed."""

from __future__ import annotations

import contextlib
import ctypes
import errno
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
from vswitchctl.drivers.conntrack.helper_modules import missing_helper_modules
from vswitchctl.model.state.host_facts import FileFact, KernelFacts
from vswitchctl.settings import Settings

MODULES = {
    "veth": "CONFIG_VETH", "bridge": "CONFIG_BRIDGE", "tun": "CONFIG_TUN",
    "nf_conntrack": "CONFIG_NF_CONNTRACK", "openvswitch": "CONFIG_OPENVSWITCH",
}  # fmt: skip
"""Modules that are looked for, and the option of a kernel that has them built in."""

SYSCTLS = (
    "net.ipv4.conf.all.rp_filter",
    "net.bridge.bridge-nf-call-iptables",
    "net.bridge.bridge-nf-call-ip6tables",
)

_SIOCGIFMTU = 0x8921
"""linux/sockios.h."""

_TIME_ERROR = 5
"""What adjtimex(2) answers where nothing synchronises the clock."""

_TIMEX_SIZE = 208
"""sizeof(struct timex), linux/timex.h; with modes = 0 nothing is set."""


def kernel_facts() -> KernelFacts:
    """Raises OSError where /proc cannot be read."""
    loaded = frozenset(name for name in MODULES if Path("/sys/module", name).is_dir())
    return KernelFacts(
        loaded=loaded,
        found=frozenset(_loadable()) | frozenset(_built_in()),
        capabilities=_capabilities(),
        synchronised=_synchronised(),
        now=time.time(),
        built=Path(vswitchctl.__file__).stat().st_mtime,
        sysctls={name: value for name in SYSCTLS if (value := _sysctl(name)) is not None},
        connections=_connections(),
        missing_helper_modules=missing_helper_modules(),
    )


def _loadable() -> Iterator[str]:
    """Modules in this kernel's directory: `NAME.ko...` in modules.dep and modules.builtin (depmod(8))."""
    directory = Path("/lib/modules", os.uname().release)
    for file in ("modules.dep", "modules.builtin"):
        with contextlib.suppress(OSError):
            names = re.findall(r"([\w-]+)\.ko[.\w]*(?::|$)", (directory / file).read_text(), re.MULTILINE)
            yield from (name.replace("-", "_") for name in names if name.replace("-", "_") in MODULES)


def _built_in() -> Iterator[str]:
    with contextlib.suppress(OSError):
        text = gzip.decompress(Path("/proc/config.gz").read_bytes()).decode()
        yield from (name for name, option in MODULES.items() if f"\n{option}=y\n" in text)


def _capabilities() -> int:
    match = re.search(r"^CapEff:\s*([0-9a-f]+)$", Path("/proc/self/status").read_text(), re.MULTILINE)
    return int(match[1], 16) if match else 0


def _synchronised() -> bool | None:
    """systemd-timesyncd's mark, else what the kernel says; None where it says nothing."""
    if Path("/run/systemd/timesync/synchronized").exists():
        return True
    state = ctypes.CDLL(None, use_errno=True).adjtimex(ctypes.create_string_buffer(_TIMEX_SIZE))
    return None if state < 0 else bool(state != _TIME_ERROR)


def _sysctl(name: str) -> str | None:
    try:
        return Path("/proc/sys", *name.split(".")).read_text().strip()
    except OSError:
        return None


def _connections() -> tuple[int, int] | None:
    """Kernel conntrack: entries of this network namespace, and the limit of the table."""
    used, maximum = (_sysctl(f"net.netfilter.nf_conntrack_{name}") for name in ("count", "max"))
    return None if used is None or maximum is None else (int(used), int(maximum))


def file_fact(path: Path, kind: Literal["directory", "socket", "database"]) -> FileFact:
    """Without a mode where it is not there. Raises OSError where one may not look."""
    try:
        status = path.stat()
    except FileNotFoundError:
        return FileFact(path, kind)
    return FileFact(path, kind, stat.S_IMODE(status.st_mode), status.st_uid, status.st_size)


def device_mtus(names: Collection[str]) -> dict[str, int]:
    """MTUs of devices in this network namespace, of those of them that are there: netdevice(7)."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        return dict(_mtus(asking, names))


def _mtus(asking: socket.socket, names: Iterable[str]) -> Iterator[tuple[str, int]]:
    for name in names:
        request = struct.pack("16sI12x", name.encode()[:15], 0)
        with contextlib.suppress(OSError):  # it is not there, which its own entity says
            yield name, struct.unpack_from("16xI", fcntl.ioctl(asking, _SIOCGIFMTU, request))[0]


def absent_addresses(settings: Settings) -> dict[str, str]:
    """Settings that name addresses to listen at -> those that this host does not have, as before DHCP."""
    named = {"api_listen": settings.api_addresses, "peer_listen": settings.peer_listen.split()}
    absent = {
        setting: ", ".join(filter(_is_absent, map(_address, texts))) for setting, texts in named.items()
    }
    return {setting: addresses for setting, addresses in absent.items() if addresses}


def _address(text: str) -> str:
    """The address in 'ADDRESS', 'ADDRESS:PORT' or '[ADDRESS]:PORT'."""
    for address in (text, text.rpartition(":")[0]):
        with contextlib.suppress(ValueError):
            return str(ip_address(address.removeprefix("[").removesuffix("]")))
    return ""  # the daemon refuses it


def _is_absent(address: str) -> bool:
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as asking:
            asking.bind((address, 0))
    except OSError as error:
        return error.errno == errno.EADDRNOTAVAIL
    return False
