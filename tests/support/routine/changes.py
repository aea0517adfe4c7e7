"""Plans and applies the layouts of the routine work, and collects what each plan announces."""

from collections.abc import Iterable

import yaml

from tests.support.routine import layout
from tests.support.routine.judge import Announcement
from tests.support.routine.layout import GUEST, PLACES, TOPOLOGY, Layout, Path
from tests.support.routine.site import Site
from tests.support.soak.hosts import Reply
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

WAIT_SECONDS = round(scaled(30))
_LONG_CONFIRMATION_SECONDS = 3600


def body_of(reply: Reply) -> dict:
    assert reply.status == 200, reply.body
    return reply.body


def plan(site: Site, after: Layout) -> list[dict]:
    text = yaml.safe_dump(after.document())
    return body_of(site.any_host().request("POST", "/topologies:plan", text))["interruptions"]


def _put(site: Site, document: dict, query: str) -> int:
    reply = site.any_host().request_with_consent(
        "PUT", f"/topologies/{TOPOLOGY}?overwrite=true&{query}", yaml.safe_dump(document)
    )
    assert reply.status in (200, 202), reply.body
    assert reply.status == 200 or "wait" not in query, reply.body
    return reply.body["generation"]


def apply(site: Site, after: Layout) -> None:
    site.generations[_put(site, after.document(), f"wait={WAIT_SECONDS}")] = after


def change(site: Site, after: Layout) -> Announcement:
    """Plan a layout, and then apply it."""
    evacuate_for(site, after)
    interruptions = plan(site, after)
    apply(site, after)
    return adopt(site, after, interruptions)


def try_and_let_expire(site: Site, trial: Layout) -> Announcement:
    """Apply an unconfirmed layout and judge it. Then wait for the rollback, and return its plan."""
    before = site.layout
    evacuate_for(site, trial)
    interruptions = plan(site, trial)
    _put(site, trial.document(), f"wait={WAIT_SECONDS}&confirm={_LONG_CONFIRMATION_SECONDS}")
    announcement = adopt(site, trial, interruptions)
    site.judge_streams(announcement, before)
    if not announcement.is_vlan_missing:
        site.open_streams()
    interruptions = plan(site, before)
    site.true_warnings.append("was not confirmed in time")
    # A further change brings the deadline forward, so that a slow machine cannot miss it.
    rollback = _put(site, trial.document() | {"description": "expires"}, "confirm=1") + 1
    until(lambda: is_in_sync(site, before, rollback), "the change is rolled back", WAIT_SECONDS)
    site.journal.note("  the confirmation has expired")
    site.generations[rollback] = before
    return adopt(site, before, interruptions)


def is_in_sync(site: Site, expected: Layout, generation: int) -> bool:
    for host in expected.hosts:
        views = site.hosts[host].get("/topologies?host=.") or ()
        if [(view["generation"], view["status"]) for view in views] != [(generation, "in-sync")]:
            return False
    return True


def list_targets(site: Site, hosts: Iterable[str]) -> list[str]:
    """Return the hosts to which the VM can move. `migrate` refuses one that lacks a VLAN of its router."""
    unfit = site.guest.host, site.in_maintenance, layout.HOST_WITHOUT_STAGE
    return [host for host in hosts if host not in unfit]


def migrate_guest(site: Site, hosts: Iterable[str]) -> None:
    targets = list_targets(site, hosts)
    if targets:
        site.migrate_guest(site.rng.choice(targets))


def evacuate_for(site: Site, after: Layout) -> None:
    """If a layout lacks the VM's host, check that its plan says so, and move the VM away."""
    if site.guest.host in after.hosts:
        return
    unplugged = [entry["endpoints"] for entry in plan(site, after) if entry["kind"] == "unplugged"]
    assert [site.end(GUEST, after)] in unplugged, "the plan does not unplug the VM of a removed host"
    migrate_guest(site, after.hosts)


def adopt(site: Site, after: Layout, interruptions: list[dict]) -> Announcement:
    """Record that the site has a new layout now."""
    for interruption in interruptions:
        site.journal.note(f"  the plan says: {interruption['kind']}: {interruption['message']}")
        site.journal.count("announcements", interruption["kind"])
    announcement = Announcement(
        interruptions,
        _concerned_paths(site, after),
        depends_on_switch=after.vlans != site.layout.vlans,
        is_vlan_missing=layout.MISTYPED_VLAN in after.vlans.values(),
    )
    site.follow(after)
    return announcement


def _concerned_paths(site: Site, after: Layout) -> frozenset[Path]:
    """Return the paths that a change forbids or translates anew, or whose ends get other names or VLANs."""
    before = site.layout
    roles = set()
    for role, place in PLACES.items():
        names = role, place.network, f"br-{site.host_of(role)}"
        is_renamed = any(before.name(own) != after.name(own) for own in names)
        if is_renamed or before.vlans[place.network] != after.vlans[place.network]:
            roles.add(role)
    if before.has_swapped_addresses != after.has_swapped_addresses:
        roles.add(GUEST)
    concerned = {path for path in before.paths() if roles.intersection((path.client, path.server))}
    concerned.update(set(before.paths()).difference(after.paths()))
    if before.name("edge") != after.name("edge"):
        concerned.update(path for path in before.paths() if path.uses_nat_address)
    if before.has_visitor_floating_ip != after.has_visitor_floating_ip:
        concerned.add(layout.FROM_THE_VISITOR)
    return frozenset(concerned)
