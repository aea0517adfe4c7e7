"""Skipping the VMs that nobody competes for changes no decision, no lock and no address."""

from dataclasses import replace
from random import Random

import pytest

from tests.support.call_counts import calls_of
from vswitchctl.intent.joined_nics import claims as joined_nic_claims
from vswitchctl.intent.joined_nics.allocation import JoinedNicRowBuilder
from vswitchctl.intent.joined_nics.claims import Claims
from vswitchctl.intent.joined_nics.locks import OwnNotes
from vswitchctl.intent.joined_nics.notes import Notes, dispute_note, handover_note, locks_of, veto_note
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic, JoiningNic
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.state.reservations import Reservation
from vswitchctl.topology.load import load_text

HOSTS = ("hv1", "hv2", "hv3")
SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
networks: {web: {libvirt: true, %s}, bare: {libvirt: true}}
nodes: {br1: {kind: bridge, host: hv1}, br2: {kind: bridge, host: hv2}}
links: [{ends: [br1, br2], encryption: none}]
"""
NETWORKS = (
    "subnets: [10.1.0.0/24]",
    "subnets: [10.1.0.0/24], dhcp: true",
    "subnets: [10.1.0.0/24], reserved: [10.1.0.2-10.1.0.4]",
    "subnets: [10.1.0.0/29]",
    "subnets: [10.1.0.0/24, 'fd00::/64']",
    "subnets: [10.2.0.0/24]",
)
SITES = [Stored(load_text(SITE % network).require(), 1, {}) for network in NETWORKS]


def row(number: int, host: str = "hv1") -> JoinedNic:
    return JoinedNic(
        host=host,
        topology="site",
        network="web",
        portgroup="",
        domain=f"u-{number}",
        name=f"vm{number}",
        mac=f"52:54:00:00:00:{number:02x}",
        problem="",
        ip=f"10.1.0.{number}/24",
        zone=60000 + number,
        meter=number,
        since=10 * number,
    )


def other_values(random: Random) -> dict[str, object]:
    other = row(random.randint(1, 8), random.choice(HOSTS))
    return other._asdict() | {
        "network": "bare",
        "portgroup": "app",
        "problem": "refused",
        "ip": random.choice([other.ip, "", "nonsense", f"{other.ip} fd00::5054:ff:fe00:{other.meter}/64"]),
        "exact_name": other.name,
        "name_rank": random.randint(1, 2),
    }


def random_rows(random: Random) -> list[JoinedNic]:
    """Return rows of which a few are altered, or have a copy on another host or a second NIC."""
    rows = [row(number, random.choice(("hv1", "hv1", "hv1", *HOSTS))) for number in range(1, 9)]
    for _ in range(random.randrange(4)):
        values = other_values(random)
        names = random.sample(JoinedNic._fields, random.randint(1, 2))
        index = random.randrange(len(rows))
        changed = rows[index]._replace(**{name: values[name] for name in names})
        rows.append(changed)
        if random.random() < 0.5:
            del rows[index]
    return sorted({(one.host, one.domain, one.mac): one for one in rows}.values())


def random_notes(random: Random, rows: list[JoinedNic]) -> Notes:
    locks = {}
    for one in random.sample([*rows, row(random.randint(1, 9), "hv2")], len(rows)):
        locks |= {lock.subject: lock for lock in sorted(locks_of(one)) if random.random() < 0.97}
    some = random.choice(rows)
    others = [
        handover_note(some.host, "site", some.domain, random.choice(HOSTS)),
        dispute_note("hv1", "site", some.domain, some.host, some.since),
        veto_note(random.choice(HOSTS), "site"),
    ]
    return Notes([*locks.values(), *random.sample(others, random.randrange(3))])


def decide(rows: list[JoinedNic], notes: Notes, moves: list[Move]) -> list[object]:
    claims = Claims(rows, notes, HOSTS[:2], moves)
    wanted = [
        OwnNotes(host, "site", notes, claims, {"u-1": "hv2"}, {"u-2", "u-3"}).desired() for host in HOSTS
    ]
    return [claims.rows, claims.members(), sorted(claims.refused), wanted]


def test_claims_are_decided_as_if_no_vm_were_settled(monkeypatch: pytest.MonkeyPatch) -> None:
    random = Random(1)
    for _ in range(300):
        rows = random_rows(random)
        notes = random_notes(random, rows)
        moves = [Move("hv1", "site", f"vm{random.randint(1, 8)}", 1, "hv2", "br1")]
        with monkeypatch.context() as patch:
            patch.setattr(
                joined_nic_claims, "find_unsettled_vms", lambda rows, _: {one.domain for one in rows}
            )
            expected = decide(rows, notes, moves)
        assert decide(rows, notes, moves) == expected


def allocate(stored: Stored, rows: list[JoinedNic], notes: Notes, nics: list[JoiningNic]) -> list[JoinedNic]:
    ordered = Claims(rows, notes, stored.hosts).rows
    builder = JoinedNicRowBuilder("hv1", stored, ordered, [row(2), row(9)], nics, {one.zone for one in rows})
    builder.avoid([lock for lock in notes.locks.values() if lock.host != "hv1"])
    builder.keep_reservations(stored.reservations)
    builder.keep_quota(notes.written_by("hv1"))
    return [builder.row(nic) for nic in nics]


def test_rows_are_allocated_as_if_none_were_up_to_date(monkeypatch: pytest.MonkeyPatch) -> None:
    random = Random(1)
    for _ in range(300):
        rows = random_rows(random)
        notes = random_notes(random, rows)
        reserved = Reservation(
            "web", row(random.randint(1, 9)).mac, (row(random.randint(1, 12)).ip,), generation=1
        )
        stored = replace(random.choice([SITES[0], *SITES]), reservations=random.choice([(), (reserved,)]))
        local = [one for one in random.choice([rows, rows, random_rows(random)]) if one.host == "hv1"]
        nics = sorted(one.nic for one in [*local, row(9)])
        with monkeypatch.context() as patch:
            patch.setattr(JoinedNicRowBuilder, "_is_up_to_date", lambda *_: False)
            expected = allocate(stored, rows, notes, nics)
        assert allocate(stored, rows, notes, nics) == expected


def test_only_a_new_vm_is_judged_and_allocated() -> None:
    rows = [row(number) for number in range(1, 50)]
    notes = Notes(lock for one in rows for lock in locks_of(one))
    nics = [one.nic for one in (*rows, row(50))]
    assert calls_of(lambda: allocate(SITES[0], rows, notes, nics))["_build_row"] == 1
    assert calls_of(lambda: decide([*rows, row(50)], notes, []))["_find_holder"] == 1


@pytest.mark.parametrize(("destination", "refused_hosts"), [("hv2", []), ("hv3", ["hv1"])])
def test_the_row_that_a_removed_host_keeps_after_a_migration_is_not_a_claim(destination, refused_hosts):
    former = row(1)
    present = former._replace(host="hv2", since=former.since + 1)
    move = Move("hv1", "site", former.name, 1, destination, "br2")
    claims = Claims([former, present], Notes(locks_of(former)), ("hv2", "hv3"), [move])
    assert [claim.host for claim in claims.refused] == refused_hosts
    assert claims.rows[0] == present
