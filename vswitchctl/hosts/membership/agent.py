"""Update this host's certificates and its role to match the cluster record."""

import logging
import random
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from vswitchctl import durable
from vswitchctl.cluster.database.known_members import Hints
from vswitchctl.cluster.database.records import ClusterRecord, Contact, Location, Roster
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.hosts.membership import decisions
from vswitchctl.hosts.membership.client import request_grant
from vswitchctl.hosts.membership.credentials import Credentials, read_if_present, write_if_changed
from vswitchctl.hosts.membership.database_role import DatabaseRole, configured_location
from vswitchctl.hosts.membership.messages import Grant, Request
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.settings import Settings

LOG = logging.getLogger(__name__)


def possible_contacts(cluster: ClusterRecord, hints: Hints) -> list[tuple[str, Contact]]:
    """Return the members at their hinted addresses, and then at their recorded addresses in random order."""
    members = random.sample(list(cluster.members.items()), len(cluster.members))
    hinted = [
        (name, member.changed(location=member.location.moved_to(hints[name])))
        for name, member in members
        if name in hints and hints[name] != member.location.ip
    ]
    return [*hinted, *members]


class Agent:
    """Requests this host's credentials from a member, and installs them."""

    def __init__(self, settings: Settings, is_stopping: Callable[[], bool]) -> None:
        self._host = settings.host
        self._settings = settings
        self._is_stopping = is_stopping
        self._credentials = Credentials(settings.pki_dir)
        self._role = DatabaseRole(settings)
        self._store = RosterStore(settings)
        self._failed_services: set[tuple[str, int]] = set()
        self._recorded_location: Location | None = None

    def sync(self, cluster: ClusterRecord, *, may_register: bool) -> bool:
        """Contact a member of `cluster` once, and return whether the members know this host's new state.

        With `may_register`, a host that was set up manually registers its identity first. Raises
        VswitchctlError and OSError.
        """
        cluster = self._store_own_location(cluster)
        credentials = self._credentials
        request = self.build_request()
        identity = credentials.identity_file, credentials.identity_key_file
        if may_register and not credentials.identity_file.exists():
            self._register(cluster, request)
        self._renew_identity(cluster, request)
        try:
            grant = self._ask_members(cluster, request, *identity)
        except Unreachable:
            if may_register:  # Even if registering succeeds, raise the error so that the caller retries.
                with suppress(Unreachable):
                    self._register(cluster, request)
            raise
        if grant.is_removed:
            self._role.abandon_database(grant.cluster)
            credentials.delete_member_secrets()
            write_if_changed(credentials.removal_mark, "This host was removed from its cluster.\n")
            return True
        self.install(grant)
        self._recorded_location = grant.location
        if not grant.is_current:
            return False
        has_assumed_role = self._follow_role(grant.cluster)
        if not has_assumed_role:
            return False
        # The grant may have changed this host's state, which must then be reported again.
        return request == self.build_request()

    def _store_own_location(self, cluster: ClusterRecord) -> ClusterRecord:
        """Store the location of this member if its database server has moved, and return the new record."""
        if self._host not in cluster.members or not self._role.is_member:
            return cluster
        recorded = cluster.members[self._host].location
        actual = self._role.location()
        database_shares_ip = actual.database_ip is None
        has_moved = actual.raft != recorded.raft or (actual.ip != recorded.ip and database_shares_ip)
        if not has_moved or not self._store.has_quorum():
            return cluster

        def move_this_host(roster: Roster) -> Roster:
            if self._host not in roster.contacts:
                return roster
            return decisions.move_host(roster, self._host, actual)

        updated = self._store.update(move_this_host)
        LOG.info("the cluster now lists this member at the address %s", actual.ip)
        return updated.cluster

    def describe_wrong_address(self) -> str:
        """Return a problem if only the setting `peer_listen` has received a new address, and otherwise ''."""
        saved = self._credentials.saved_record()
        configured = configured_location(self._settings).ip
        member = saved.members.get(self._host) if saved else None
        recorded = member.location if member else self._recorded_location
        if recorded is None or recorded.ip == configured:
            return ""
        if self._role.is_member and self._role.location().database_ip is None:
            return ""  # The database server has moved too, and waits for a quorum.
        return (
            f"the cluster lists this host at {recorded.ip}, but the setting peer_listen has {configured}; to "
            f"change the address, run on this host: vswitchctl cluster set-address {configured}"
        )

    def build_request(self) -> Request:
        saved = self._credentials.saved_record()
        return Request(
            action="sync",
            host=self._host,
            public_keys=self._credentials.public_keys(),
            certificate=read_if_present(self._credentials.pki["hosts"].certificate),
            step=saved.step if saved else 0,
            serving=self._role.is_member and self._role.was_member,
            resigned=self._role.has_resigned,
        )

    def _register(self, cluster: ClusterRecord, request: Request) -> None:
        contact = Contact(location=self._role.location(), identity=self._credentials.identity(self._host))
        pki = self._credentials.pki["members" if self._role.is_member else "hosts"]
        self._ask_members(cluster, request.changed(action="adopt", contact=contact), pki.certificate, pki.key)

    def _renew_identity(self, cluster: ClusterRecord, request: Request) -> None:
        """Replace an identity that is not valid yet, as soon as the members accept the replacement."""
        credentials = self._credentials
        draft = credentials.draft_identity(self._host)
        if draft is None:
            return
        renewal = request.changed(identity=draft.read_text())
        key = credentials.identity_key_file
        with suppress(Unreachable):  # The old identity is refused if an earlier attempt has replaced it.
            self._ask_members(cluster, renewal, credentials.identity_file, key)
        with suppress(Unreachable):  # The next request is made with the old identity, and reports the error.
            self._ask_members(cluster, request, draft, key)
            durable.rename(draft, credentials.identity_file)
            LOG.info("renewed the certificate %s", credentials.identity_file)

    def _ask_members(self, cluster: ClusterRecord, request: Request, certificate: Path, key: Path) -> Grant:
        """Return the grant of the first member that has a quorum, or else the newest grant."""
        contacts = possible_contacts(cluster, self._credentials.known_members.hints())
        grants = []
        failures = []

        def has_failed_before(named_contact: tuple[str, Contact]) -> bool:
            _, contact = named_contact
            return contact.location.service in self._failed_services

        for name, member in sorted(contacts, key=has_failed_before):  # Those members are asked last.
            if self._is_stopping():
                break
            # The member counts as failed until it returns a current grant.
            self._failed_services.add(member.location.service)
            try:
                grant = request_grant(member, request, certificate, key)
                self._credentials.check_grant(grant)
            except (UserError, Unreachable) as error:
                failures.append(error.message)
                continue
            if grant.cluster.revision < cluster.revision:
                failures.append(f"the database of member '{name}' is outdated")
            elif grant.is_current:
                self._failed_services.remove(member.location.service)
                return grant
            else:
                grants.append(grant)
        if not grants:
            raise Unreachable("; ".join(sorted(set(failures))), "run 'vswitchctl cluster status' on a member")
        return max(grants, key=lambda grant: grant.cluster.revision)

    def install(self, grant: Grant) -> None:
        for certificate in self._credentials.install(grant):
            LOG.info("renewed the certificate %s", certificate)
        saved = self._credentials.saved_record()
        if saved is not None:
            self._role.close_retired_connections(saved, grant.cluster)
        # The record is saved last, so that an interrupted installation is repeated.
        self._credentials.save_record(grant.cluster)

    def _follow_role(self, cluster: ClusterRecord) -> bool:
        """Make this host a member or a client, as the cluster record specifies.

        Return False if the cluster record must be updated first.
        """
        if self._host in cluster.members:
            if self._role.has_resigned:
                return False
            self._role.become_member(cluster)
        elif self._role.is_member and not self._role.was_member:
            # The operator has run `db join`. Only a real member has the write access that this update needs.
            contact = Contact(location=self._role.location(), identity=self._credentials.identity(self._host))

            def add_as_member(roster: Roster) -> Roster:
                host = roster.hosts[self._host].changed(contact=contact)
                return roster.with_host(self._host, host).with_member(self._host)

            self._store.update(add_as_member)
            return False
        else:
            self._role.become_client(cluster)
            if self._credentials.pki["hosts"].ca_key.exists():
                self._credentials.delete_member_secrets()
        return True
