"""Choose the members, change the addresses of hosts, and advance a CA rotation, without any I/O."""

from collections.abc import Callable, Collection
from itertools import islice
from typing import Final

from vswitchctl.cluster.database.records import CaKind, HostRecord, Location, Roster, Trust
from vswitchctl.errors import Conflict

MEMBER_COUNTS: Final = (3, 5)
"""The counts are odd because, for example, four members survive no more failures than three members."""

MAX_FORMER_IPS: Final = 8


def wanted_member_count(roster: Roster) -> int:
    """Return three or five if there are enough eligible hosts, and otherwise the current number."""
    eligible = sum(roster.hosts[name].eligible for name in roster.contacts)
    return max((count for count in MEMBER_COUNTS if count <= eligible), default=len(roster.cluster.members))


def promote(roster: Roster, is_running: Callable[[str], bool]) -> Roster:
    """Promote eligible hosts that are running, if there are enough to reach three or five members."""
    members = roster.cluster.members
    eligible = (name for name in roster.contacts if roster.hosts[name].eligible and name not in members)
    vacancies = max(0, MEMBER_COUNTS[-1] - len(members))
    candidates = list(islice(filter(is_running, eligible), vacancies))
    possible_count = len(members) + len(candidates)
    new_count = max((count for count in MEMBER_COUNTS if count <= possible_count), default=0)
    promotions = max(0, new_count - len(members))
    for name in candidates[:promotions]:
        roster = roster.with_member(name)
    return roster


def demote(roster: Roster, leader: str) -> Roster:
    """Demote the newest member other than the leader. `leader` is the Raft address of the leader."""
    followers = [name for name, member in roster.cluster.members.items() if member.location.raft != leader]
    return roster.without_member(followers[-1])


def move_host(roster: Roster, name: str, location: Location) -> Roster:
    """Give a host a new location, and its next certificate the new addresses. Raises Conflict."""
    host = roster.hosts[name]
    contact = roster.contacts[name]
    members = roster.cluster.members
    ips = tuple(map(str, location.ips))
    old_ips = tuple(map(str, contact.location.ips))
    if location == contact.location:
        return roster
    check_addresses_are_free(roster, name, location)
    newest_first = dict.fromkeys((*old_ips, *host.former_ips))
    former = tuple(ip for ip in newest_first if ip not in ips)[:MAX_FORMER_IPS]
    names = tuple(text for text in dict.fromkeys((*ips, *host.names)) if text not in former)
    hosts = {**roster.hosts, name: host.changed(names=names, former_ips=former)}
    if name in members:
        for other in roster.contacts.keys() - members.keys():
            hosts[other] = hosts[other].changed(needs_announcement=True)
    return Roster(roster.cluster, hosts, roster.invitations).with_contact(
        name, contact.changed(location=location)
    )


def check_addresses_are_free(roster: Roster, name: str, location: Location) -> None:
    """Raise Conflict if a host other than `name` has an address of the location."""
    for owner, contact in roster.contacts.items():
        if owner == name:
            continue
        for ip in set(location.ips).intersection(contact.location.ips):
            raise Conflict(
                f"the cluster already has the host '{owner}' with the address {ip}",
                f"choose another address, or change the address of host '{owner}' first",
            )


def check_former_address(roster: Roster, ip: str) -> None:
    """Raise Conflict if `ip` is a member's former address, and some hosts do not know the new one yet.

    Those hosts would mistake a host with a certificate for `ip` for the member.
    """
    unaware = [name for name in roster.contacts if roster.hosts[name].needs_announcement]
    for member in roster.cluster.members:
        if unaware and ip in roster.hosts[member].former_ips:
            raise Conflict(
                f"member '{member}' had the address {ip}, and these hosts may still use it: "
                f"{', '.join(unaware)}",
                "choose another address, or start or remove these hosts",
            )


def remove_host(roster: Roster, name: str, create_ca: Callable[[], str]) -> Roster:
    """Mark a host as removed, and begin to replace each CA that has given the host any access."""
    # A host without a record was set up manually, and may have received any certificate or key.
    host = roster.hosts.get(name, HostRecord(had_ca_keys=True))
    roster = roster.without_member(name).with_host(name, host.changed(removed=True))
    kinds: tuple[CaKind, ...] = ("hosts", "members") if host.had_ca_keys else ("hosts",)
    return start_rotation(roster, kinds, create_ca)


def start_rotation(roster: Roster, kinds: Collection[CaKind], create_ca: Callable[[], str]) -> Roster:
    """Add a new CA of each kind.

    An unfinished rotation starts again with a new CA, because the only copy of its key may be lost.
    """
    trust = dict(roster.cluster.trust)
    for kind, old in roster.cluster.trust.items():
        is_unfinished = len(old.accepted) > 1
        if kind in kinds or is_unfinished:
            trust[kind] = old.changed(accepted=(*old.accepted, create_ca()))
    if trust["members"] != roster.cluster.trust["members"]:
        roster = Roster(roster.cluster, roster.hosts)  # Drop the invitations: their tokens name the old CA.
    return roster.with_cluster(trust=trust, rotation="accept", step=roster.cluster.step + 1)


def lagging_hosts(roster: Roster) -> list[str]:
    """Return the hosts that have not confirmed the latest step of a CA rotation."""
    return [name for name in roster.contacts if roster.hosts[name].step < roster.cluster.step]


def continue_rotation(roster: Roster, raft_addresses: Collection[str], *, is_overdue: bool) -> Roster:
    """Advance the CA rotation to its next step if all hosts are ready.

    If the step has timed out (`is_overdue`), only a majority of the database servers must be ready. That
    majority ensures that the database keeps its quorum.
    """
    cluster = roster.cluster
    lagging = lagging_hosts(roster)
    ready = {member.location.raft for name, member in cluster.members.items() if name not in lagging}
    has_majority = 2 * len(ready.intersection(raft_addresses)) > len(raft_addresses)
    if not has_majority or (lagging and not is_overdue):
        return roster
    if cluster.rotation == "accept":
        trust = {kind: old.changed(signer=old.accepted[-1]) for kind, old in cluster.trust.items()}
        return roster.with_cluster(trust=trust, rotation="sign", step=cluster.step + 1)
    if cluster.rotation == "sign":
        trust = {
            kind: Trust(accepted=(old.signer,), signer=old.signer) for kind, old in cluster.trust.items()
        }
        return roster.with_cluster(trust=trust, rotation="retire", step=cluster.step + 1)
    return roster.with_cluster(rotation="")
