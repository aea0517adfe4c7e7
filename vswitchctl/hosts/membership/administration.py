"""Invite and remove hosts. These operations run on a member, and may raise VswitchctlError."""

import secrets
from typing import Literal

from vswitchctl.cluster.daemons.ports import is_absent
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.cluster.database.records import Invitation, Roster
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import Conflict, NotFound, Unreachable, UserError
from vswitchctl.hosts.membership import decisions
from vswitchctl.hosts.membership.credentials import Credentials
from vswitchctl.hosts.membership.database_role import DatabaseRole, configured_location
from vswitchctl.hosts.membership.join_token import JoinToken, digest
from vswitchctl.hosts.membership.setup import check_host_name
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.intent.joined_nics.reserved_nics import reserve_host_addresses
from vswitchctl.model.document.ovsdb_addresses import hosts_of
from vswitchctl.pki import pem
from vswitchctl.settings import Settings
from vswitchctl.topology.similar_names import suggest_name


class Administration:
    def __init__(self, settings: Settings) -> None:
        if not DatabaseRole(settings).is_member:
            remote = settings.database_remote()
            raise UserError(
                "this host is not a member of a cluster's database",
                f"run the command on a member: {', '.join(hosts_of(remote))}"
                if remote.startswith("ssl:")
                else "run the command on a member, or create a cluster: vswitchctl cluster init",
            )
        self._host = settings.host
        self._settings = settings
        self._store = RosterStore(settings)
        self._credentials = Credentials(settings.pki_dir)
        self._database = Cluster(settings)
        self._store.check_quorum()

    def invite(self, name: str, expires: int, *, eligible: bool) -> JoinToken:
        """Store an invitation, which replaces any earlier invitation for the same name."""
        check_host_name(name)
        secret = secrets.token_urlsafe(32)
        invitation = Invitation(digest=digest(secret), expires=expires, eligible=eligible)
        daemons = self._store.daemon_versions()

        def add_invitation(roster: Roster) -> Roster:
            if name in roster.contacts or (name in daemons and name not in roster.hosts):
                raise Conflict(
                    f"host '{name}' already belongs to the cluster",
                    f"to replace the host, first run: vswitchctl cluster remove {name}",
                )
            if roster.cluster.rotation:
                raise Conflict(
                    "cannot invite a host while the cluster replaces a CA",
                    "to wait for the end of the replacement, run: vswitchctl cluster status --wait",
                )
            self._check_own_address(roster)
            return roster.with_invitation(name, invitation)

        cluster = self._store.update(add_invitation).cluster
        # The new host tries the members in this order, so this member comes first (False sorts before True).
        members = sorted(cluster.members, key=lambda member: member != self._host)
        services = tuple(cluster.members[member].location.service for member in members)
        return JoinToken(name, secret, pem.fingerprint(cluster.trust["members"].signer), services)

    def _check_own_address(self, roster: Roster) -> None:
        """Refuse a token that would lead the new host to an address at which this member does not listen."""
        member = roster.cluster.members.get(self._host)
        if member is None:
            return
        ip = member.location.ip
        if is_absent(str(ip)) or ip != configured_location(self._settings).ip:
            raise Conflict(
                f"cannot invite a host, because the cluster lists this member at its former address {ip}",
                "to change the address, run: vswitchctl cluster set-address ADDRESS",
            )

    def find(self, name: str) -> Literal["host", "invited", "removed"]:
        """Return whether `name` is a current, an invited or a removed host. Raises NotFound."""
        roster = self._store.read()
        if name in roster.contacts or name in self._unregistered_hosts(roster):
            return "host"
        if name in roster.invitations and not roster.invitations[name].used_by:
            return "invited"
        if name in roster.hosts:
            return "removed"
        raise NotFound(
            f"the cluster has no host '{name}'", suggest_name(name, roster.contacts, "the hosts are")
        )

    def withdraw(self, name: str) -> None:
        def delete_invitation(roster: Roster) -> Roster:
            if name in roster.contacts:
                raise Conflict(f"host '{name}' has just joined", "run the command again to remove the host")
            remaining = {other: value for other, value in roster.invitations.items() if other != name}
            return Roster(roster.cluster, roster.hosts, remaining)

        self._store.update(delete_invitation)

    def check_removal(self, name: str) -> None:
        """Refuse a removal that would disconnect other hosts or leave the database without a quorum."""
        if name == self._host:
            raise UserError(
                "a member cannot remove itself",
                "run the command on another member. To change only the address of this host, run: "
                "vswitchctl cluster set-address ADDRESS",
            )
        roster = self._store.read()
        unregistered = sorted(self._unregistered_hosts(roster) - {name})
        if unregistered:
            raise Conflict(
                "a removal replaces the CA, but these hosts cannot receive a new certificate: "
                f"{', '.join(unregistered)}",
                "upgrade these hosts, set peer_listen on them, and start their daemons. If a host no longer "
                "exists, run: vswitchctl host forget NAME",
            )
        for trust in roster.cluster.trust.values():
            self._credentials.ca_key(trust.signer)  # This raises Unreachable if this member lacks the key.
        host_of_server = {contact.location.raft: host for host, contact in roster.contacts.items()}
        servers = self._database.raft_status().members
        unknown = [server.address for server in servers if server.address not in host_of_server]
        if unknown:
            raise Conflict(
                f"the database server {unknown[0]} belongs to no registered host",
                f"if its host no longer exists, first run: vswitchctl db leave --member {unknown[0]}",
            )
        remaining = [server for server in servers if host_of_server[server.address] != name]
        missing = [host_of_server[server.address] for server in remaining if not server.reachable]
        if 2 * len(missing) >= len(remaining):
            raise Unreachable(
                f"the database would have no majority without host '{name}', because these members are "
                f"unreachable: {', '.join(missing)}",
                "start or remove the unreachable members first",
            )

    def remove(self, name: str) -> None:
        """Remove a host's database server, and start the rotation that revokes the host's certificates."""
        reserve_host_addresses(IntentServer(self._settings).remote, name)
        contact = self._store.read().contacts.get(name)
        for server in self._database.raft_status().members:
            if contact is not None and server.address == contact.location.raft:
                self._database.remove(server.id)
        self._store.update(lambda roster: decisions.remove_host(roster, name, self._credentials.create_ca))

    def _unregistered_hosts(self, roster: Roster) -> set[str]:
        return self._store.daemon_versions().keys() - roster.hosts.keys()
