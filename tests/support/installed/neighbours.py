"""The programs of a host that the tests cannot install, because they would change the machine.

These are the network managers of the newest Debian release, and dhcpcd, NetworkManager and AppArmor for this
machine.
"""

import hashlib
import shutil
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.support.installed.checkout import RELEASES, native_release
from tests.support.installed.disk import Disk
from tests.support.installed.roots import APT_INSTALL, cache_directory, prepare_bare_root

NETWORK_MANAGERS = "network-managers"
APPARMOR = "apparmor"
DHCPCD = "dhcpcd"
NETWORK_MANAGER = "networkmanager"

CLIENT_PACKAGES = {DHCPCD: "dhcpcd-base", NETWORK_MANAGER: "network-manager libndp0"}

MANAGER_PACKAGES = "network-manager dbus systemd ifupdown dhcpcd-base isc-dhcp-client iproute2"

APPARMOR_PACKAGES = {
    12: "apparmor apparmor-profiles libvirt-daemon-system",
    13: "apparmor apparmor-profiles libvirt-daemon libvirt-daemon-driver-qemu",
}
"""The packages with the parser, and with the profiles of dnsmasq and libvirt."""


def prepare_neighbours() -> None:
    _prepare(NETWORK_MANAGERS, _install_managers)
    _prepare(APPARMOR, partial(_unpack, APPARMOR))


def prepare_dhcpcd() -> None:
    for kind in CLIENT_PACKAGES:
        _prepare(kind, partial(_unpack, kind))


def prepared_neighbour(kind: str) -> Path:
    directory = _path(kind)
    option = "--dhcpcd" if kind in CLIENT_PACKAGES else "--neighbours"
    assert directory.exists(), f"{directory} is missing. Run: scripts/prepare-installed {option}"
    return directory


def _packages(kind: str) -> str:
    if kind == APPARMOR:
        return APPARMOR_PACKAGES[native_release()]
    return CLIENT_PACKAGES.get(kind, MANAGER_PACKAGES)


def _path(kind: str) -> Path:
    key = hashlib.sha256(f"{max(RELEASES)} {_packages(kind)}".encode()).hexdigest()
    return cache_directory() / f"{kind}-{key[:12]}"


def _prepare(kind: str, make: Callable[[Path], None]) -> None:
    """Let `make` create a directory with the subdirectory `root`, and move that into the cache."""
    target = _path(kind)
    if target.exists():
        return
    unfinished = target.with_name(f"making-{kind}")
    for outdated in (unfinished, *target.parent.glob(f"{kind}-*")):
        if outdated.exists():
            shutil.rmtree(outdated)
    print(f"==> creating {target}", flush=True)
    make(unfinished)
    (unfinished / "root").rename(target)
    shutil.rmtree(unfinished)


def _install_managers(directory: Path) -> None:
    disk = Disk.copy(prepare_bare_root(max(RELEASES)), directory)
    disk.install(f"""
        echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/unsafe-io
        apt-get -q update
        {APT_INSTALL} {MANAGER_PACKAGES}
        apt-get clean
    """)
    (directory / "root/etc/resolv.conf").write_text("")


def _unpack(kind: str, directory: Path) -> None:
    root = directory / "root"
    (root / "usr/sbin").mkdir(parents=True)
    packages = _packages(kind).split()
    download = ["apt-get", "-qq", "-o", "APT::Sandbox::User=root", "download", *packages]
    subprocess.run(download, cwd=directory, check=True)
    for package in directory.glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", package, root], check=True)
    for program in root.glob("sbin/*"):  # Debian 12 has programs here, which is a link to /usr/sbin.
        program.rename(root / "usr/sbin" / program.name)
