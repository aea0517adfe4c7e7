"""Promote and demote hosts, and lead a CA rotation through its steps.

Every member runs a coordinator. If two members decide at the same time, only one transaction succeeds.
"""

import logging
import time
from typing import Final

from vswitchctl.cluster.daemons.ports import is_listening
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.cluster.database.records import Roster
from vswitchctl.hosts.membership import decisions
from vswitchctl.hosts.membership.credentials import Credentials
from vswitchctl.hosts.membership.store import DATABASE_TIMEOUT, RosterStore
from vswitchctl.pki import pem
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

LOG = logging.getLogger(__name__)

STEP_TIMEOUT: Final = scaled(10.0)
"""A step of a rotation waits this many seconds for all hosts. A host that misses a step catches up later."""

CA_RENEWAL_DAYS: Final = 60
"""A CA is replaced when it expires in fewer than this many days."""


class Coordinator:
    def __init__(self, settings: Settings) -> None:
        self._store = RosterStore(settings)
        self._credentials = Credentials(settings.pki_dir)
        self._database = Cluster(settings, DATABASE_TIMEOUT)
        self._step = 0
        self._step_started = 0.0

    def run(self) -> bool:
        """Make the next necessary change to the members or the CAs.

        Return True if no work remains. Raises VswitchctlError.
        """
        if not self._store.has_quorum():
            return False
        roster = self._store.update(self._decide)
        cluster = roster.cluster
        return not cluster.rotation and len(cluster.members) == decisions.wanted_member_count(roster)

    def _decide(self, roster: Roster) -> Roster:
        cluster = roster.cluster
        if cluster.step != self._step:
            self._step = cluster.step
            self._step_started = time.monotonic()
        if cluster.rotation:
            addresses = [member.address for member in self._database.raft_status().members]
            is_overdue = time.monotonic() - self._step_started > STEP_TIMEOUT
            return decisions.continue_rotation(roster, addresses, is_overdue=is_overdue)
        expiring = [
            kind for kind, trust in cluster.trust.items() if pem.days_left(trust.signer) < CA_RENEWAL_DAYS
        ]
        # A host that is not in the roster could not receive a certificate from the new CA.
        if expiring and self._store.daemon_versions().keys() <= roster.hosts.keys():
            LOG.warning("the cluster replaces a CA that expires in fewer than %d days", CA_RENEWAL_DAYS)
            return decisions.start_rotation(roster, expiring, self._credentials.create_ca)
        return self._resize(roster)

    def _resize(self, roster: Roster) -> Roster:
        members = roster.cluster.members
        wanted = decisions.wanted_member_count(roster)
        if len(members) == wanted:
            return roster
        raft = self._database.raft_status()
        expected_addresses = {member.location.raft for member in members.values()}
        if {member.address for member in raft.members} != expected_addresses:
            return roster  # The previous change is not complete.
        if len(members) < wanted:
            return decisions.promote(roster, lambda name: is_listening(roster.contacts[name].location.daemon))
        if all(member.reachable for member in raft.members):
            return decisions.demote(roster, raft.leader)
        return roster
