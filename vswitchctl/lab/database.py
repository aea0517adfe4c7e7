"""Set up the intent database of a lab.

Like real hosts, the lab hosts form a cluster with the `cluster` commands, on the management network.
"""

from pathlib import Path
from typing import Final

from vswitchctl.lab.machine import Machine
from vswitchctl.lab.plan import LabHost, LabPlan
from vswitchctl.pki.directory import Directory
lazy from vswitchctl.drivers.processes.database_file import is_clustered

STATE_DIRECTORY: Final = Path("var/lib/vswitchctl")
"""The state directory of a lab host's daemon, relative to the root of the host's disk."""


def environment(plan: LabPlan, host: LabHost) -> dict[str, str]:
    """Return the variable with the address at which the daemon of a lab host listens for other daemons."""
    return {"VSWITCHCTL_PEER_LISTEN": host.management} if len(plan.hosts) > 1 else {}


def has_certificate(machine: Machine) -> bool:
    """Return whether a lab host has a certificate from a cluster."""
    return Directory(machine.directory / STATE_DIRECTORY / "pki").certificate.exists()


def is_managed(machine: Machine) -> bool:
    """Return whether a lab host has completed `cluster init` or `cluster join`."""
    return (Directory(machine.directory / STATE_DIRECTORY / "pki").cluster / "cluster.json").exists()


def is_member(machine: Machine) -> bool:
    return is_clustered(machine.directory / STATE_DIRECTORY / "intent.db")
