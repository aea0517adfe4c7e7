"""Turn IP forwarding on and off without disturbing what the host has already.

The kernel treats every value but 0 as "on", whereas other programs write 1. vswitchctl writes OURS, so the
value itself says whether forwarding may be restricted and turned off again. See ip-sysctl.rst of Linux. All
functions may raise OSError.
"""

from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

# Both values mean that vswitchctl has turned forwarding on.
# The second value also says that vswitchctl has raised `accept_ra` of the device from 1 to 2.
OURS = 2
OURS_WITH_ACCEPT_RA = 3

ACCEPT_RA_ALWAYS: Final = 2


def _path(version: int, device: str, name: str) -> Path:
    return Path(f"/proc/sys/net/ipv{version}/conf", device, name)


def read(version: int, device: str, name: str = "forwarding") -> int:
    """Return a setting of a device, or 0 if the device is gone or lacks that IP version."""
    try:
        return int(_path(version, device, name).read_text())
    except FileNotFoundError:
        return 0


def _write(version: int, device: str, value: int, name: str = "forwarding") -> None:
    with suppress(FileNotFoundError):
        _path(version, device, name).write_text(str(value))


def _read_all(version: int, name: str = "forwarding") -> dict[str, int]:
    """Return a setting of each device, and of `default`, which new devices inherit."""
    devices = (path.name for path in Path(f"/proc/sys/net/ipv{version}/conf").glob("*"))
    return {device: read(version, device, name) for device in devices if device != "all"}


def is_foreign(version: int, device: str) -> bool:
    """Check whether another program or the administrator has turned forwarding on."""
    return read(version, device) == 1


def set_ipv4_forwarding(devices: Collection[str]) -> None:
    """Let the host forward the IPv4 packets that arrive on these devices, and on no others for vswitchctl."""
    for device, value in _read_all(4).items():
        if device in devices and not value:
            _write(4, device, OURS)
        elif device not in devices and value == OURS:
            _write(4, device, 0)


def set_ipv6_forwarding(is_on: bool, proxying: Collection[str]) -> None:
    """Turn IPv6 forwarding on or off, which Linux can do only for all devices at once.

    The devices in `proxying` reply to neighbour solicitations for their proxy entries. All others go on
    behaving as those of a host, so they still accept router advertisements.
    """
    for name, wanted in (("forwarding", is_on), ("proxy_ndp", bool(proxying))):
        if read(6, "all", name) == (0 if wanted else OURS):
            _set_for_all(name, OURS if wanted else 0)
    for device, value in _read_all(6).items():
        if device in proxying and not value:
            _start_proxying(device)
        elif device not in proxying and value in (OURS, OURS_WITH_ACCEPT_RA):
            _write(6, device, 0)
            if value == OURS_WITH_ACCEPT_RA:
                _write(6, device, 1, "accept_ra")


def _set_for_all(name: str, value: int) -> None:
    if name != "forwarding":
        _write(6, "all", value, name)
        return
    former = _read_all(6)
    with _keeping_advertised_routes():
        _write(6, "all", value)  # This also overwrites the setting of each device.
        for device, own_value in former.items():
            if own_value != value:
                _write(6, device, own_value)


def _start_proxying(device: str) -> None:
    """Make a device that of a router, because Linux proxies only on those (ndisc_recv_ns in ndisc.c)."""
    accepts = read(6, device, "accept_ra") == 1
    if accepts:
        _write(6, device, ACCEPT_RA_ALWAYS, "accept_ra")
    with _keeping_advertised_routes():
        _write(6, device, OURS_WITH_ACCEPT_RA if accepts else OURS)


@contextmanager
def _keeping_advertised_routes() -> Iterator[None]:
    """Protect the default routes from router advertisements while forwarding is turned on for any device.

    Linux deletes the advertised default routes of each device whose `accept_ra` is not 2
    (rt6_purge_dflt_routers in net/ipv6/route.c).
    """
    devices = [name for name, value in _read_all(6, "accept_ra").items() if value == 1 and name != "default"]
    try:
        for device in devices:
            _write(6, device, ACCEPT_RA_ALWAYS, "accept_ra")
        yield
    finally:
        for device in devices:
            _write(6, device, 1, "accept_ra")
