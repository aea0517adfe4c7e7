"""Set up the intent database of a lab.

Like real hosts, the lab hosts form a cluster with the `cluster` commands, on the management network.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from vswitchctl.lab.machine import Machine
from vswitchctl.lab.plan import LabHost, LabPlan
from vswitchctl.pki.directory import Directory

STATE_DIRECTORY: Final = Path("var/lib/vswitchctl")
"""The state directory of a lab host's daemon, relative to the root of the host's disk."""


INTENT_PORT: Final = 6641
"""Cluster members serve the database to other hosts on this port (`settings.intent_port`)."""


def members(plan: LabPlan) -> tuple[LabHost, ...]:
    """Return the hosts that run a database server. The first host creates the cluster."""
    return tuple(plan.host(name) for name in plan.members)


def environment(plan: LabPlan, host: LabHost, machine: Machine) -> dict[str, str]:
    """Return the environment variables for the daemon of a lab host.

    The variables set the database address and the address at which the daemon listens for other daemons. A
    cluster member needs no database address, because it uses its local server by default. Only the hosts
    of a lab from a release before 0.7.0 use the database address.
    """
    servers = members(plan)
    peers = {"VSWITCHCTL_PEER_LISTEN": host.management} if len(plan.hosts) > 1 else {}
    if host in servers or is_managed(machine) or not has_certificate(machine):
        return peers
    remotes = (f"ssl:{server.management}:{INTENT_PORT}" for server in servers)
    return {"VSWITCHCTL_INTENT_REMOTE": ",".join(remotes), **peers}


def has_certificate(machine: Machine) -> bool:
    """Return whether a lab host has created or joined a cluster, with any release."""
    return Directory(machine.directory / STATE_DIRECTORY / "pki").certificate.exists()


def is_managed(machine: Machine) -> bool:
    """Return whether a lab host has completed `cluster init` or `cluster join`."""
    return (Directory(machine.directory / STATE_DIRECTORY / "pki").cluster / "cluster.json").exists()


def is_member(machine: Machine) -> bool:
    from vswitchctl.drivers.processes.database_file import is_clustered

    return is_clustered(machine.directory / STATE_DIRECTORY / "intent.db")
