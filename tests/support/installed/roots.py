"""Cached Debian root directories from which hosts boot. None of them contains vswitchctl."""

import fcntl
import hashlib
import shlex
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.support.installed.checkout import CHECKOUT, RELEASES, NotPreparedError
from tests.support.installed.disk import Disk
from tests.support.installed.packages import declared_dependencies

APT_INSTALL = "apt-get -q install -y --no-install-recommends"

MAKE_BOOTABLE = f"""
{APT_INSTALL} systemd-sysv iputils-ping procps
# Open vSwitch would try to load its kernel module.
printf '#!/bin/sh\\n' >/usr/share/openvswitch/scripts/ovs-kmod-ctl
rm /usr/sbin/policy-rc.d
# systemd generates an ID at boot if this file is empty, so each host gets its own ID: machine-id(5).
rm -f /var/lib/dbus/machine-id
: >/etc/machine-id
# A booted host must not know this machine's resolver.
echo 'nameserver 127.0.0.1' >/etc/resolv.conf
"""
"""The last part of every installation. It ends the root's access to Debian's packages."""


@dataclass(frozen=True)
class Role:
    """The Debian packages that a host has in addition to systemd and the dependencies of vswitchctl."""

    name: str
    packages: tuple[str, ...]
    setup: str = ""
    """Commands that run after the packages are installed."""


PLAIN_HOST = Role("host", ("busybox", "python3"))  # Mininet would depend on Python.
NETPLAN_HOST = Role("netplan", ("busybox", "ethtool", "dbus", "netplan.io"))
HYPERVISOR = Role(
    "hypervisor",
    (
        *("busybox", "ethtool", "openssl", "dbus", "bird2", "openssh-server", "openssh-client"),
        *("libvirt-daemon-system", "libvirt-clients", "qemu-system-x86", "virtinst"),
        *("ufw", "firewalld", "network-manager", "systemd-resolved", "libnss-resolve"),
        # apt can download nothing more once systemd-resolved has replaced /etc/resolv.conf.
        *("systemd-sysv", "iputils-ping", "procps"),
    ),
    # A test starts these services on the hosts that need them.
    setup="""
        systemctl disable ssh firewalld NetworkManager systemd-resolved
        if [ -L /etc/resolv.conf ]; then rm /etc/resolv.conf; fi
    """,
)


def cache_directory() -> Path:
    return Path(_run_debian_root('echo "$cache"', stdout=subprocess.PIPE).stdout.strip())


def prepare_bare_root(release: int) -> Path:
    """Return a minimal Debian root directory. Create it first if it is not cached."""
    _run_debian_root(f"ensure_bare_root {RELEASES[release]} {release}")
    return _bare_root_path(release)


def prepare_root(release: int, role: Role, package: Path) -> None:
    """Create the root for hosts that will install this package, unless it is cached."""
    root = _root_path(release, role, package)
    kind = f"{role.name}-{release}"
    with (root.parent / f"{kind}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if root.exists():
            return
        bare_root = prepare_bare_root(release)
        print(f"==> creating a Debian {release} {role.name} in {root}", flush=True)
        unfinished = root.parent / f"making-{kind}"
        if unfinished.exists():
            shutil.rmtree(unfinished)
        Disk.copy(bare_root, unfinished).install(_installation_script(role, package))
        for outdated_root in root.parent.glob(f"{kind}-*"):
            shutil.rmtree(outdated_root)
        (unfinished / "root").rename(root)
        unfinished.rmdir()


def prepared_root(release: int, role: Role, package: Path) -> Path:
    """Return the root that `prepare_root` has created, or raise NotPreparedError."""
    root = _root_path(release, role, package)
    if not root.exists():
        raise NotPreparedError(f"the root directory of a Debian {release} {role.name} is missing or outdated")
    return root


def _installation_script(role: Role, package: Path) -> str:
    return f"""
# The root is discarded if the installation is interrupted, so dpkg does not have to sync each file.
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/unsafe-io
apt-get -q update
apt-get -q satisfy -y --no-install-recommends {shlex.quote(declared_dependencies(package))}
{APT_INSTALL} {" ".join(role.packages)}{role.setup}
{MAKE_BOOTABLE}
# Without package lists, apt starts faster and cannot try to download anything.
apt-get clean
rm -r /var/lib/apt/lists/*
"""


def _root_path(release: int, role: Role, package: Path) -> Path:
    """Return a path that changes whenever the root would be created differently."""
    bare_root = _bare_root_path(release)
    key = hashlib.sha256((bare_root.name + _installation_script(role, package)).encode()).hexdigest()
    return bare_root.with_name(f"{role.name}-{release}-{key[:12]}")


def _bare_root_path(release: int) -> Path:
    command = f"root_of bare-{release} {RELEASES[release]}"
    return Path(_run_debian_root(command, stdout=subprocess.PIPE).stdout.strip())


def _run_debian_root(command: str, stdout: int | None = None) -> subprocess.CompletedProcess[str]:
    """Call a function of scripts/lib/debian-root.sh."""
    script = f". scripts/lib/debian-root.sh; choose_cache; {command}"
    argv = ["bash", "-euo", "pipefail", "-c", script, "debian-root"]
    return subprocess.run(argv, cwd=CHECKOUT, stdout=stdout, text=True, check=True)
