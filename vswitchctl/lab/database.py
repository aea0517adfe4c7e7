"""Set up the intent database of a lab.

Like real hosts, the lab hosts form a cluster that uses TLS on the management network. The CA keys are stored
in the lab's directory and on the first host, which renews the certificates. Each host's certificates are
written to its disk before the host starts.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from vswitchctl.lab.machine import Machine
from vswitchctl.lab.plan import LabHost, LabPlan
from vswitchctl.pki.private_file import write_private
from vswitchctl.settings import make_private

STATE_DIRECTORY: Final = Path("var/lib/vswitchctl")
"""The state directory of a lab host's daemon, relative to the root of the host's disk."""


INTENT_PORT: Final = 6641
"""Cluster members serve the database to other hosts on this port (`settings.intent_port`)."""


def members(plan: LabPlan) -> tuple[LabHost, ...]:
    """Return the hosts that run a database server. The first host creates the cluster."""
    return tuple(plan.host(name) for name in plan.members)


def environment(plan: LabPlan, host: LabHost) -> dict[str, str]:
    """Return the environment variables for the daemon of a lab host.

    The variables set the database address and the address at which the daemon listens for other daemons. A
    cluster member needs no database address, because it uses its local server by default.
    """
    servers = members(plan)
    peers = {"VSWITCHCTL_PEER_LISTEN": host.management} if len(plan.hosts) > 1 else {}
    if host in servers:
        return peers
    remotes = (f"ssl:{server.management}:{INTENT_PORT}" for server in servers)
    return {"VSWITCHCTL_INTENT_REMOTE": ",".join(remotes), **peers}


def issue_certificates(plan: LabPlan, authorities: Path, host: LabHost, machine: Machine) -> None:
    """Issue a lab host's missing certificates and write them to its disk. Raises UserError."""
    from vswitchctl.pki.authority import init, issue, write_certificate_files
    from vswitchctl.pki.directory import Directory

    if len(plan.hosts) == 1:
        return
    make_private(machine.directory / STATE_DIRECTORY)
    target = machine.directory / STATE_DIRECTORY / "pki"
    pairs = [(Directory(authorities), Directory(target))]
    if host in members(plan):
        pairs += [(authority.members, host_pki.members) for authority, host_pki in pairs]
    for authority, host_pki in pairs:
        if not authority.ca.exists():
            init(authority)
        if not host_pki.certificate.exists():
            write_certificate_files(host_pki.path, issue(authority, host.name, (host.management,)))
        if host == members(plan)[0] and not host_pki.ca_key.exists():
            write_private(host_pki.ca_key, authority.ca_key.read_bytes())


def membership_command(plan: LabPlan, host: LabHost, machine: Machine) -> tuple[str, ...]:
    """Return the command with which a lab host creates or joins the database cluster.

    The result is empty if the host is already a member or is not meant to become a member. The first host
    must create the cluster before other hosts can join.
    """
    from vswitchctl.drivers.processes.database_file import is_clustered

    first, *others = members(plan)
    if len(plan.hosts) == 1 or is_clustered(machine.directory / STATE_DIRECTORY / "intent.db"):
        return ()
    if host == first:
        return ("vswitchctl", "db", "init", host.management)
    return ("vswitchctl", "db", "join", host.management, first.management) if host in others else ()
