"""Give this host a new address in its cluster. The caller starts the daemon again.

An ordinary host asks a member to store its address. A member moves its database server, and its daemon stores
the address as soon as the database has a quorum.

A *hint* is the new IP address of a member, which the user has given and the cluster has yet to store. A
*stray* is an address in the Raft log that is neither a member's stored one nor its new one, and so stems from
a mistyped hint of an earlier run.
"""

import math
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from vswitchctl.cluster.database.known_members import Hints
from vswitchctl.cluster.database.members import QUORUM_TIMEOUT, Cluster
from vswitchctl.cluster.database.raft_addresses import read_addresses, replace_addresses
from vswitchctl.cluster.database.records import ClusterRecord, Contact, Location
from vswitchctl.drivers.processes.database_file import run_tool
from vswitchctl.drivers.processes.directory_lock import lock_directory
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import Conflict, Forbidden, NotFound, Unreachable, UserError
from vswitchctl.hosts.membership import decisions
from vswitchctl.hosts.membership.agent import Agent, possible_contacts
from vswitchctl.hosts.membership.client import request_grant
from vswitchctl.hosts.membership.credentials import Credentials
from vswitchctl.hosts.membership.database_role import DatabaseRole, configured_location
from vswitchctl.hosts.membership.messages import Grant
from vswitchctl.hosts.membership.setup import check_own_address, save_settings
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.http_server.tls import PEER_PORT
from vswitchctl.settings import Settings

RETRY_INTERVAL: Final = 0.5


SERVER_ID_DIGITS: Final = 4
"""`cluster/status` of ovsdb-server shows this many digits of a server's ID."""


def parse_ip(text: str) -> IPv4Address | IPv6Address:
    """Parse the address of a host. Raises UserError."""
    try:
        ip = ip_address(text)
    except ValueError:
        ip = None
    if ip is None or ip.is_unspecified or ip.is_multicast or "%" in text:
        raise UserError(
            f"'{text}' is not the IP address of a host", "give an address such as 192.0.2.1, without a port"
        )
    return ip


class AddressChange:
    """One change of address. `settings` has the new address. All methods may raise VswitchctlError."""

    def __init__(self, settings: Settings, address: str, members: Mapping[str, str]) -> None:
        """Check the new addresses of this host and of other members, without changing anything."""
        self._host = settings.host
        self._credentials = Credentials(settings.pki_dir)
        self._role = DatabaseRole(settings)
        self._server = IntentServer(settings)
        self._cluster = self._read_record(settings)
        ip = parse_ip(address)
        check_own_address(ip, "add the address to a network interface of this host first")
        self._location = configured_location(settings).moved_to(ip)
        peer_listen = str(ip) if self._location.peer_port == PEER_PORT else self._location.daemon_address
        self.settings = settings.model_copy(update={"peer_listen": peer_listen})
        self._hints: Hints = {name: parse_ip(text) for name, text in members.items()}
        self._check_members()

    def _read_record(self, settings: Settings) -> ClusterRecord:
        cluster = self._credentials.saved_record()
        is_removed = self._credentials.removal_mark.exists()
        if cluster is None or is_removed or self._role.is_standalone or not settings.peer_listen:
            raise UserError(
                "this host belongs to no cluster that the 'cluster' commands manage",
                "give the address to 'vswitchctl cluster init' or 'vswitchctl cluster join' with --address",
            )
        return cluster

    def _check_members(self) -> None:
        members = self._cluster.members
        ip = self._location.ip
        unknown = sorted(self._hints.keys() - members.keys())
        if unknown:
            raise NotFound(
                f"the cluster has no member '{unknown[0]}'",
                f"leave out the hosts that store no database. The members are {', '.join(sorted(members))}",
            )
        if self._host in self._hints and self._hints[self._host] != ip:
            raise UserError(f"--member gives this host another address than {ip}", "correct one of the two")
        owners = {address: name for name, member in members.items() for address in member.location.ips}
        for name, address in {**self._hints, self._host: ip}.items():
            owner = owners.setdefault(address, name)
            if owner != name:
                raise Conflict(
                    f"host '{name}' cannot have the address {address}, because member '{owner}' has it",
                    f"choose another address, or change the address of host '{owner}' first",
                )

    def run(self, stop_daemon: Callable[[], object]) -> bool:
        """Make the change. Return False if the other members must run the command too."""
        if self._role.is_member:
            return self._move_member(stop_daemon)
        grant = self._register()
        save_settings(self.settings)
        stop_daemon()
        self._save_hints()
        Agent(self.settings, is_stopping=lambda: False).install(grant)
        self._role.become_client(grant.cluster)
        return True

    def _register(self) -> Grant:
        """Let a member store the new address, and return a grant with a certificate for that address."""
        failures: dict[str, str] = {}
        for name, _, grant in self._ask_members(self._location, failures):
            if grant.location is not None:
                self._credentials.check_grant(grant)
                return grant
            failures[name] = f"member '{name}' must be upgraded first"
        raise Unreachable(
            f"no member has stored the new address: {'; '.join(failures.values())}",
            "if the members have new addresses too, run the command on the members first, and then name one "
            "of them here with --member NAME=ADDRESS",
        )

    def _move_member(self, stop_daemon: Callable[[], object]) -> bool:
        members = self._cluster.members
        raft_address = self._role.location().moved_to(self._location.ip).raft
        failures: dict[str, str] = {}
        others = [
            member.location.raft for _, member, _ in self._ask_members(location=None, failures=failures)
        ]
        has_majority = 2 * len(others) > len(members)
        other_members = members.keys() - {self._host}
        other_moved_members = self._hints.keys() - {self._host}
        if not has_majority and other_members and not other_moved_members:
            raise Unreachable(
                "; ".join(("the other members have no majority without this host", *failures.values())),
                "start the other members. If they have new addresses too, run the command on every member, "
                "and name each other member with --member NAME=ADDRESS",
            )
        # A server without a quorum may not reply to queries. The daemon checks the address again later.
        with suppress(Unreachable):
            roster = RosterStore(self.settings).read()
            decisions.check_addresses_are_free(roster, self._host, self._location)
        stop_daemon()
        if not has_majority:
            self._rewrite_log(raft_address)
        elif self._server.address() != raft_address or not self._has_quorum() or self._has_stray_address():
            self._rejoin(raft_address, others)
        self._save_hints()
        save_settings(self.settings)
        return has_majority or len(members) == 1

    def _ask_members(
        self, location: Location | None, failures: dict[str, str]
    ) -> Iterator[tuple[str, Contact, Grant]]:
        """Yield (name, contact, grant) for each other member that has a quorum.

        The members are asked to store `location`, unless it is None. Errors are added to `failures`.
        """
        skipped = {self._host}
        deadline = math.inf  # The first wait for a quorum sets the deadline for all members.
        for name, member in possible_contacts(self._cluster, self._hints_to_try()):
            if name in skipped:
                continue
            try:
                # The members may be electing a leader, because this host was their leader.
                grant = self._ask(member, location)
                while not grant.is_current:
                    deadline = min(deadline, time.monotonic() + QUORUM_TIMEOUT)
                    if time.monotonic() > deadline:
                        raise Unreachable(f"member '{name}' cannot reach a majority of the members")
                    time.sleep(RETRY_INTERVAL)
                    grant = self._ask(member, location)
            except Unreachable as error:
                failures.setdefault(name, error.message)
            else:
                skipped.add(name)
                yield name, member, grant

    def _has_quorum(self) -> bool:
        is_running = self._server.daemon.pid is not None
        # With a timeout of 0, the wait only checks whether the server is connected to its cluster.
        return is_running and self._server.wait(0, "==", {"connected": True})

    def _wanted_addresses(self) -> dict[str, str]:
        """Map the Raft address that the cluster has stored for each member to the member's new address."""
        hints = {**self._hints_to_try(), self._host: self._location.ip}
        return {
            member.location.raft: member.location.moved_to(hints.get(name, member.location.ip)).raft
            for name, member in self._cluster.members.items()
        }

    def _has_stray_address(self) -> bool:
        """Check whether an earlier run of the command has written a mistyped address into the Raft log."""
        wanted = self._wanted_addresses()
        servers = Cluster(self.settings).raft_status().members
        old_and_new_addresses = {*wanted, *wanted.values()}
        return any(server.address not in old_and_new_addresses for server in servers)

    def _rejoin(self, raft_address: str, others: list[str]) -> None:
        """Join the other members with a new database server, and remove the old server."""
        old_id = run_tool("db-sid", str(self._server.file))[:SERVER_ID_DIGITS]
        database = Cluster(self.settings)
        database.join(raft_address, others, replace=True)
        if any(server.id == old_id and not server.here for server in database.raft_status().members):
            database.remove(old_id)

    def _rewrite_log(self, raft_address: str) -> None:
        """Write the new addresses of all members into this member's Raft log."""
        earlier_hints = self._credentials.known_members.hints()
        wanted = self._wanted_addresses()
        # An earlier run of the command may have written a wrong address.
        corrected = {
            member.location.moved_to(earlier_hints[name]).raft: wanted[member.location.raft]
            for name, member in self._cluster.members.items()
            if name in earlier_hints
        }
        with lock_directory(self.settings.run_dir):
            addresses = {**corrected, **wanted, self._server.address(): raft_address}
            self._server.down()
            # `corrected` misses a wrong address if its hint is gone, which happens once the cluster has
            # stored the right address. If the log would then have exactly one stray address and lack exactly
            # one wanted address, both belong to the same member.
            rewritten = {addresses.get(address, address) for address in read_addresses(self._server.file)}
            strays = rewritten - set(wanted.values())
            missing = set(wanted.values()) - rewritten
            if len(strays) == len(missing) == 1:
                addresses[strays.pop()] = missing.pop()
            replace_addresses(self._server.file, addresses)

    def _ask(self, member: Contact, location: Location | None) -> Grant:
        credentials = self._credentials
        request = Agent(self.settings, is_stopping=lambda: False).build_request().changed(location=location)
        identity = credentials.identity_file, credentials.identity_key_file
        grant = request_grant(member, request, *identity, source_ip=str(self._location.ip))
        if grant.is_removed:
            raise Forbidden(
                "this host was removed from its cluster",
                f"to join again, run on a member: vswitchctl cluster invite {self._host}",
            )
        return grant

    def _hints_to_try(self) -> Hints:
        return {**self._credentials.known_members.hints(), **self._hints}

    def _save_hints(self) -> None:
        own_hint = {self._host: self._location.ip} if self._role.is_member else {}
        self._credentials.known_members.save_hints({**self._hints_to_try(), **own_hint})
