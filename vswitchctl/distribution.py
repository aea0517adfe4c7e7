"""Find the programs that vswitchctl runs, and name their packages in the host's Linux distribution."""

from __future__ import annotations

import os
import platform
import shutil
from typing import Final, NamedTuple


class Package(NamedTuple):
    """A piece of software, and its package names in the families of Debian and of Fedora."""

    software: str
    debian: str
    fedora: str


NFTABLES: Final = Package("nftables", "nftables", "nftables")
DNSMASQ: Final = Package("dnsmasq", "dnsmasq-base", "dnsmasq")
GRAPHVIZ: Final = Package("Graphviz", "graphviz", "graphviz")
MININET: Final = Package("Mininet", "mininet", "mininet")
NPM: Final = Package("npm", "npm", "npm")
OPEN_VSWITCH: Final = Package("Open vSwitch", "openvswitch-switch", "openvswitch")
TC: Final = Package("tc", "iproute2", "iproute-tc")
TCPDUMP: Final = Package("tcpdump", "tcpdump", "tcpdump")

_SBIN: Final = ("/usr/local/sbin", "/usr/sbin", "/sbin")


def locate_program(name: str) -> str | None:
    """Return the path of a program, also if it is in a directory for root that the user's PATH lacks."""
    return shutil.which(name, path=os.pathsep.join((*os.get_exec_path(), *_SBIN)))


def install_remedy(package: Package) -> str:
    """Return the instruction that installs a package on this host."""
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        release = {}
    # ID_LIKE names the distributions from which this one is derived: os-release(5).
    family = {release.get("ID"), *release.get("ID_LIKE", "").split()}
    if family & {"debian", "ubuntu"}:
        return f"install {package.software} with 'apt install {package.debian}'"
    if package is OPEN_VSWITCH and family & {"rhel", "centos"}:
        return "install Open vSwitch from RHEL's Fast Datapath repository or from the CentOS NFV repository"
    if family & {"fedora", "rhel", "centos"}:
        return f"install {package.software} with 'dnf install {package.fedora}'"
    return f"install {package.software} with your package manager"
