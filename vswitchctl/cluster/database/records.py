"""Define the records that describe a cluster. Every host can read them, so they contain no secret."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, IPvAnyAddress

from vswitchctl.model.document.ovsdb_addresses import MEMBER_PORT, ServerAddress

CaKind = Literal["hosts", "members"]
"""The CA 'hosts' signs the host certificates, and the CA 'members' signs the member certificates."""

CA_KINDS: Final[tuple[CaKind, ...]] = ("hosts", "members")


class Record(BaseModel):
    """An immutable record. Unknown fields are preserved, because a newer release may have written them."""

    model_config = ConfigDict(frozen=True, extra="allow")

    def changed(self, **fields: Any) -> Self:
        return self.model_copy(update=fields)


class Location(Record):
    """The IP address and the ports of a host.

    `database_ip` is set only if the host's database server listens on another address than its daemon.
    """

    ip: IPvAnyAddress
    peer_port: int = Field(ge=1, le=65534)
    relay_port: int = Field(ge=1, le=65535)
    raft_port: int = Field(default=MEMBER_PORT, ge=1, le=65535)
    database_ip: IPvAnyAddress | None = None

    @property
    def ips(self) -> tuple[IPvAnyAddress, ...]:
        return (self.ip,) if self.database_ip is None else (self.ip, self.database_ip)

    def moved_to(self, ip: IPvAnyAddress) -> Self:
        """Return the location with the same ports, and one address for the daemon and the database."""
        return self.changed(ip=ip, database_ip=None)

    @property
    def daemon(self) -> tuple[str, int]:
        """Return the address at which the daemon accepts requests from other daemons."""
        return str(self.ip), self.peer_port

    @property
    def daemon_address(self) -> str:
        return f"{ServerAddress('ssl', self.ip, self.peer_port).host}:{self.peer_port}"

    @property
    def service(self) -> tuple[str, int]:
        """Return the address at which a member accepts joins and certificate requests."""
        return str(self.ip), self.peer_port + 1

    @property
    def raft(self) -> str:
        return str(ServerAddress("ssl", self.database_ip or self.ip, self.raft_port))

    @property
    def relay(self) -> str:
        return str(ServerAddress("ssl", self.database_ip or self.ip, self.relay_port))


class Contact(Record):
    """The location of a host, and the self-signed certificate that identifies the host."""

    location: Location
    identity: str


class HostRecord(Record):
    """A host that belongs to the cluster, or that was removed from the cluster.

    - `contact` is None only for a removed host that had never registered an identity.
    - `names` lists the addresses and DNS names for the host's certificate.
    - `eligible` is true if the host may become a member.
    - `had_ca_keys` is true if the host is a member or has ever been a member.
    - `step` is the last step of a CA rotation that the host has completed.
    - `serving` is true if the host has reported that it runs a database server.
    - `former_ips` lists addresses that the host has given up, and that its certificates must not name again.
    - `needs_announcement` is true if the host has not contacted a member since a member changed its address.
    """

    contact: Contact | None = None
    names: tuple[str, ...] = ()
    eligible: bool = False
    had_ca_keys: bool = False
    removed: bool = False
    step: int = 0
    serving: bool = False
    former_ips: tuple[str, ...] = ()
    needs_announcement: bool = False


class Invitation(Record):
    """The SHA-256 digest of the secret in a token. `expires` counts the seconds since 1970.

    `used_by` is a digest of the public keys of the host that has used the token.
    """

    digest: str
    expires: int
    eligible: bool
    used_by: str = ""


class Trust(Record):
    """The CA certificates that the hosts accept, from oldest to newest, and the CA that signs."""

    accepted: tuple[str, ...]
    signer: str


class ClusterRecord(Record):
    """The members and the CAs of the cluster. `revision` increases with each change of this record.

    `step` counts the steps of all CA rotations. `rotation` names the current step, if there is one.
    """

    members: dict[str, Contact]
    trust: dict[CaKind, Trust]
    revision: int = 0
    step: int = 1
    rotation: Literal["", "accept", "sign", "retire"] = ""

    @property
    def signing_cas(self) -> set[str]:
        """Return the CAs whose keys the members need now or in the next step of a rotation."""
        return {ca for trust in self.trust.values() for ca in (trust.signer, trust.accepted[-1])}


@dataclass(frozen=True)
class Roster:
    """All records of a cluster. The keys of the mappings are host names."""

    cluster: ClusterRecord
    hosts: Mapping[str, HostRecord]
    invitations: Mapping[str, Invitation] = field(default_factory=dict)

    @property
    def contacts(self) -> dict[str, Contact]:
        """Return the hosts that have not been removed, sorted by name."""
        return {
            name: host.contact
            for name, host in sorted(self.hosts.items())
            if host.contact is not None and not host.removed
        }

    def with_host(self, name: str, host: HostRecord) -> Roster:
        return Roster(self.cluster, {**self.hosts, name: host}, self.invitations)

    def with_contact(self, name: str, contact: Contact) -> Roster:
        """Change the contact of a host, also in the list of members."""
        roster = self.with_host(name, self.hosts[name].changed(contact=contact))
        return roster.with_member(name) if name in self.cluster.members else roster

    def with_invitation(self, name: str, invitation: Invitation) -> Roster:
        return Roster(self.cluster, self.hosts, {**self.invitations, name: invitation})

    def with_cluster(self, **fields: Any) -> Roster:
        return Roster(self.cluster.changed(**fields), self.hosts, self.invitations)

    def with_member(self, name: str) -> Roster:
        roster = self.with_host(name, self.hosts[name].changed(eligible=True, had_ca_keys=True))
        return roster.with_cluster(members={**self.cluster.members, name: self.contacts[name]})

    def without_member(self, name: str) -> Roster:
        members = self.cluster.members
        return self.with_cluster(members={other: members[other] for other in members if other != name})
