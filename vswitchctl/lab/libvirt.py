"""Configure libvirtd on each lab host, so that VMs can live-migrate between the lab hosts."""

import uuid
from pathlib import Path
from typing import Final

SOCKET: Final = "/run/libvirt/libvirt-sock"

START: Final = ("libvirtd", "--daemon", "--pid-file=/run/libvirtd.pid")

LISTEN: Final = "--listen"
"""This option makes libvirtd accept connections from other hosts.

Do not use it on a host that has only loopback addresses, because libvirtd fails there (see AI_ADDRCONFIG in
getaddrinfo(3)).
"""

# Disable libvirtd's authentication, because only lab hosts can connect to libvirtd.
# Authentication would add no security, since root on one lab host controls all lab hosts.
# `vswitchctl migrate` uses TLS. Plain TCP is there for comparisons with virsh.
_LIBVIRTD_CONF: Final = """\
host_uuid = "{uuid}"
listen_tls = 1
listen_tcp = 1
listen_addr = "{address}"
auth_tcp = "none"
auth_unix_rw = "none"
auth_unix_ro = "none"
"""

QEMU_CONF: Final = """\
security_driver = "none"
user = "root"
group = "root"
cgroup_controllers = []
namespaces = []
stdio_handler = "file"
remember_owner = 0
"""
"""This qemu.conf lets libvirtd run without systemd, cgroups and virtlogd."""

_OWNER: Final = "libvirt-qemu"
"""The user and group that Debian's libvirt always looks up, regardless of qemu.conf."""


def files(name: str, address: str) -> dict[str, str]:
    """Return the path and content of each file that libvirtd needs on a lab host.

    `address` is the IP address at which libvirtd listens for other hosts.
    """
    host_uuid = uuid.uuid5(uuid.NAMESPACE_DNS, f"{name}.{address}")
    return {
        "etc/libvirt/libvirtd.conf": _LIBVIRTD_CONF.format(uuid=host_uuid, address=address),
        "etc/libvirt/qemu.conf": QEMU_CONF,
        "var/log/libvirt/libvirtd.log": "",  # Create the log directory, because libvirtd does not.
        "var/lib/libvirt/boot/.keep": "",  # Create the directory that `virt-install --cloud-init` needs.
        "etc/passwd": _read_with_owner_entry(Path("/etc/passwd"), f"{_OWNER}:x:64055:64055::/:/bin/false"),
        "etc/group": _read_with_owner_entry(Path("/etc/group"), f"{_OWNER}:x:64055:"),
    }


def _read_with_owner_entry(path: Path, line: str) -> str:
    text = path.read_text()
    return text if f"{_OWNER}:" in text else f"{text}{line}\n"
