"""Decide whether a host is dead. This module has the only definition of a dead host.

A host is dead if a majority of the members of the database cluster see neither the host's daemon nor its
heartbeats. A member that does not reply never counts towards that majority.

The members vote on a host's death only while one of its VMs runs elsewhere, or for `vm release`. Votes are
not stored, so an old one can never count, and a member whose own switch is not ready abstains.

These are the signs of life:
- The daemon sends any reply, even an error.
- BFD is up, or a new tunnel is still starting, if the member has a tunnel to the host.
- CFM heartbeats arrive, if both are gateway hosts on the same LAN.
- The host's switch returns a VLAN probe, if both have an uplink to the same LAN.
- The host's kernel accepts or refuses a TCP connection, if they share neither a tunnel nor a LAN.

Gateway failover does not use this definition, because it must also work without a quorum.
"""

import socket
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor, as_completed
from functools import partial
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from vswitchctl.cluster.daemons.peers import CONNECT_TIMEOUT, Peers
from vswitchctl.cluster.database.status_text import parse_status
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import Forbidden, VswitchctlError
from vswitchctl.hosts.recovery.signs_of_life import Witness
from vswitchctl.intent.schema_file import DATABASE
from vswitchctl.model.document.ovsdb_addresses import ServerAddress, member_address
from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.database import MemberView
from vswitchctl.model.views.recovery import LivenessView
from vswitchctl.pki.directory import Directory
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

REPLY_TIMEOUT: Final = scaled(6.0)


class Liveness(NamedTuple):
    is_dead: bool
    reason: str


def count_votes(members: Mapping[str, Callable[[], LivenessView]]) -> Liveness:
    """Query all members in parallel, and return as soon as a majority sees no sign of life."""
    threads = ThreadPoolExecutor(max(1, len(members)), "liveness")
    replies = {threads.submit(observe): member for member, observe in members.items()}
    threads.shutdown(wait=False)
    votes = 0
    objections = list[str]()
    for reply in as_completed(replies):
        try:
            view = reply.result()
        except (VswitchctlError, OSError, ValueError) as error:
            objections.append(f"member {replies[reply]} could not check the host ({error})")
            continue
        if view.seen:
            objections.append(f"member {replies[reply]} reports that {view.evidence}")
            continue
        votes += 1
        if 2 * votes > len(members):
            return Liveness(
                True, f"{votes} of {len(members)} members see neither its daemon nor its heartbeats"
            )
    return Liveness(False, ", and ".join(sorted(objections)))


class DeadHosts:
    """Asks the members of the database cluster whether a host is dead. The class is thread-safe."""

    def __init__(self, settings: Settings, peers: Peers, witness: Witness) -> None:
        self._server = IntentServer(settings, REPLY_TIMEOUT)
        self._identity = Identity(Directory(settings.pki_dir).members.path)
        self._peers = peers
        self._witness = witness

    @property
    def is_member(self) -> bool:
        return self._server.clustered

    def judge(self, host: str) -> Liveness:
        """Return whether `host` is dead. Raises Forbidden on a host that is not a member, and Unreachable."""
        if not self.is_member:
            raise Forbidden(
                f"only a member of the database cluster can decide whether host '{host}' is dead",
                "run the command on a member",
            )
        members = parse_status(self._server.command("cluster/status", DATABASE)).members
        return count_votes({member.address: partial(self._ask, member, host) for member in members})

    def _ask(self, member: MemberView, host: str) -> LivenessView:
        if member.here:
            return self._witness.observe(host)
        request = PeerRequest(f"/api/v1/hosts/{quote(host, safe='')}/liveness", seconds=REPLY_TIMEOUT)
        reply = self._peers.ask(self._name_of(member_address(member.address)), request)
        return LivenessView.model_validate_json(b"".join(reply.lines()))

    def _name_of(self, server: ServerAddress) -> str:
        """Return the host name of a member. A host cannot pose as a member, because TLS checks the name."""
        hosts = self._peers.registered().values()
        names = [host.name for host in hosts if split_socket_address(host.address).host == server.host]
        if len(names) == 1:
            return names[0]
        # The member's daemon listens on another address, so read the name from the server's certificate.
        context = self._identity.context()
        context.check_hostname = False  # The members' CA is still checked.
        with (
            socket.create_connection((str(server.address), server.port), CONNECT_TIMEOUT) as connection,
            context.wrap_socket(connection) as session,
        ):
            certificate: Any = session.getpeercert()
        subject = {}
        for fields in certificate["subject"]:
            subject.update(fields)
        return str(subject.get("commonName"))
