"""Know how Linux distributions differ: in their programs, their packages and their paths."""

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
OPEN_VSWITCH: Final = Package("Open vSwitch", "openvswitch-switch", "openvswitch")
TC: Final = Package("tc", "iproute2", "iproute-tc")
TCPDUMP: Final = Package("tcpdump", "tcpdump", "tcpdump")

DEBIAN_RULESET: Final = "/etc/nftables.conf"
FEDORA_RULESET: Final = "/etc/sysconfig/nftables.conf"
"""The file that nftables.service loads at boot on Fedora and RHEL: nftables.spec of Fedora."""

_FEDORA_FAMILY: Final = frozenset({"fedora", "rhel", "centos"})

_SBIN: Final = ("/usr/local/sbin", "/usr/sbin", "/sbin")


def locate_program(name: str) -> str | None:
    """Return the path of a program, also if it is in a directory for root that the user's PATH lacks."""
    return shutil.which(name, path=os.pathsep.join((*os.get_exec_path(), *_SBIN)))


def _read_family() -> set[str]:
    """Return the IDs of the distribution and of those from which it is derived: os-release(5)."""
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        return set()
    return {release.get("ID", ""), *release.get("ID_LIKE", "").split()}


def saved_ruleset() -> str:
    """Return the file that nftables.service loads when this host boots."""
    return FEDORA_RULESET if _read_family() & _FEDORA_FAMILY else DEBIAN_RULESET


def install_remedy(package: Package) -> str:
    """Return the instruction that installs a package on this host."""
    family = _read_family()
    if family & {"debian", "ubuntu"}:
        return f"install {package.software} with 'apt install {package.debian}'"
    if package is OPEN_VSWITCH and family & {"rhel", "centos"}:
        return "install Open vSwitch from RHEL's Fast Datapath repository or from the CentOS NFV repository"
    if family & _FEDORA_FAMILY:
        return f"install {package.software} with 'dnf install {package.fedora}'"
    return f"install {package.software} with your package manager"
