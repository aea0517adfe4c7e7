"""Hand over the leadership of the database, and check whether its quorum needs this host."""

import logging
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Final

from vswitchctl.cluster.database.known_members import KnownMembers
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.cluster.database.own_member import REPLY_TIMEOUT
from vswitchctl.cluster.database.status_text import RaftStatus
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.model.views.maintenance import Dependency
from vswitchctl.pki.directory import Directory
from vswitchctl.settings import Settings

LOG = logging.getLogger(__name__)

MAX_HANDOVERS: Final = 4
"""A member resigns at most this often while the same other members are missing.

ovsdb-server 3.1.0 always picks the first connected member of its own list (`raft_transfer_leadership` in
ovsdb/raft.c), so two members in maintenance could pass the leadership back and forth for ever. Since 3.1.5
and 3.3.1, the choice is random. With two of five members in maintenance, the leadership then returns once in
16 times, so that the limit is reached by chance once in 65,536 times.
"""


class DatabaseMember:
    """This host's database server. The methods raise Unreachable and UserError if it does not reply.

    Their argument `maintenance` names the hosts in maintenance, which may be switched off at any time.
    """

    def __init__(self, settings: Settings) -> None:
        self._host = settings.host
        self._server = IntentServer(settings, REPLY_TIMEOUT)
        self._cluster = Cluster(settings, REPLY_TIMEOUT)
        self._known_members = KnownMembers(Directory(settings.pki_dir).cluster)
        self._handovers = Counter[tuple[str, ...]]()

    @property
    def is_clustered(self) -> bool:
        return self._server.clustered

    def forget_handovers(self) -> None:
        self._handovers.clear()

    def step_down(self, maintenance: Collection[str]) -> bool:
        """Ask another member to become the leader. Return False if there is nothing to hand over."""
        if not self._server.clustered:
            return False
        raft = self._cluster.raft_status()
        missing = self._find_missing(raft, maintenance)
        if raft.role != "leader" or not self._keeps_quorum(raft, missing) or self._has_given_up(missing):
            return False
        self._handovers[tuple(missing)] += 1
        LOG.info("handing the leadership of the intent database to another member")
        # Only this command makes a running server resign (FT_TRANSFER_LEADERSHIP in ovsdb/raft.c).
        self._server.command("cluster/failure-test", "transfer-leadership")
        return True

    def dependencies(self, maintenance: Collection[str]) -> Iterator[Dependency]:
        if not self._server.clustered:
            return
        raft = self._cluster.raft_status()
        missing = self._find_missing(raft, maintenance)
        if not self._keeps_quorum(raft, missing):
            yield self._describe_quorum(missing)
        elif raft.role == "leader" and self._has_given_up(missing):
            yield Dependency(
                kind="leader",
                reason=f"the database's leadership keeps returning to host {self._host}, and {missing[0]}",
                remedy="Switch off the other member first, end its maintenance, or accept a short election.",
            )
        elif raft.role == "leader":
            reason = f"host {self._host} leads the database, so changes would wait for an election"
            yield Dependency(kind="leader", reason=reason, is_ending=self._host in maintenance)
        elif not raft.leader:
            yield Dependency(kind="leader", reason="the database is electing a leader", is_ending=True)

    def _has_given_up(self, missing: Collection[str]) -> bool:
        return bool(missing) and self._handovers[tuple(missing)] >= MAX_HANDOVERS

    @staticmethod
    def _keeps_quorum(raft: RaftStatus, missing: Collection[str]) -> bool:
        remaining = len(raft.members) - len(missing) - 1  # This host does not count either.
        return 2 * remaining > len(raft.members)

    def _find_missing(self, raft: RaftStatus, maintenance: Collection[str]) -> list[str]:
        """Describe each other member on which the quorum cannot rely."""
        record = self._known_members.record()
        members = record.members if record else {}
        names = {contact.location.raft: name for name, contact in members.items()}
        missing = []
        for member in raft.members:
            if member.here:
                continue
            name = names.get(member.address, member.address)
            if not member.reachable:
                missing.append(f"member {name} is unreachable")
            elif name in maintenance:
                missing.append(f"member {name} is in maintenance")
            elif member.address not in names and set(maintenance).difference(members, [self._host]):
                # The name of this member is unknown, and a host in maintenance matches no known member.
                missing.append(f"member {name} may be a host in maintenance")
        return missing

    def _describe_quorum(self, missing: Collection[str]) -> Dependency:
        cause = " and ".join(missing) or "it has fewer than three members"
        remedy = "Bring the other members back into service first."
        if not missing:
            remedy = "Add members with 'vswitchctl cluster invite NAME --eligible', or accept the pause."
        return Dependency(
            kind="quorum",
            reason=(
                f"the database has no majority without host {self._host}, because {cause}. The networks "
                "would keep forwarding, but you could not change them, and could not migrate or add VMs"
            ),
            remedy=remedy,
        )
