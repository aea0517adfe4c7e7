"""Change the management addresses of lab hosts, and check the cluster without asking its status."""

import re

from tests.support.lab.labs import Lab

DEVICE = "mgmt0"
PREFIX_LENGTH = 16


def replace_address(lab: Lab, host: str, *addresses: str) -> None:
    """Give the management device of a host exactly these addresses."""
    adding = (f"ip address add {address}/{PREFIX_LENGTH} dev {DEVICE}" for address in addresses)
    lab.run(host, "sh", "-c", " && ".join((f"ip -4 address flush dev {DEVICE}", *adding)))


def set_address(lab: Lab, host: str, address: str, **members: str) -> str:
    options = (f"--member={name}={ip}" for name, ip in members.items())
    return lab.run(host, "vswitchctl", "cluster", "set-address", address, "--timeout", "100", *options)


def raft_addresses(lab: Lab, host: str) -> list[str]:
    """Return the sorted IP addresses of the servers that a member's ovsdb-server knows."""
    status = lab.run(host, "ovs-appctl", "-t", "/run/vswitchctl/intent.ctl", "cluster/status", "vswitchctl")
    return sorted(re.findall(r" at ssl:([\d.]+):", status))
