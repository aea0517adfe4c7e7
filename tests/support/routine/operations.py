"""The routine work of an operator. Each operation returns what its plan or its command has announced."""

import json
import string
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from tests.support.routine import layout
from tests.support.routine.changes import (
    WAIT_SECONDS,
    adopt,
    apply,
    body_of,
    change,
    evacuate_for,
    is_in_sync,
    list_targets,
    migrate_guest,
    plan,
    try_and_let_expire,
)
from tests.support.routine.judge import Announcement
from tests.support.routine.layout import CLOSED_GROUP, HOSTS, OUTSIDE, SPARE_HOST, TOPOLOGY, Layout
from tests.support.routine.neighbours import check_reached, connects
from tests.support.routine.site import Site
from tests.support.routine.streams import new_connections
from tests.support.soak.steps import Kind, registering
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

IDLE_SECONDS = scaled(2.0)
MIGRATION_SECONDS = scaled(1.0)

OPERATIONS: list[Kind] = []


def operation(copies: int = 1) -> Callable:
    return registering(OPERATIONS, copies)


def perform(site: Site, function: Callable[[Site], Announcement]) -> None:
    """Run an operation, and check the traffic afterwards."""
    before = site.layout
    announcement = function(site)
    site.judge_streams(announcement, before)
    site.check_neighbours()
    site.open_streams()


def _new_name(site: Site) -> str:
    """Return a name with a random place in the alphabet."""
    return f"{site.rng.choice(string.ascii_lowercase)}{site.journal.step}"


def _rename(site: Site, *roles: str) -> Announcement:
    role = site.rng.choice(roles)
    name = _new_name(site)
    site.journal.note(f"  {role} is now {name}")
    return change(site, replace(site.layout, renamed=site.layout.renamed | {role: name}))


def _toggled(site: Site, key: str) -> Layout:
    value = not getattr(site.layout, key)
    site.journal.note(f"  {key} is now {value}")
    return replace(site.layout, **{key: value})


def _toggle(site: Site, key: str) -> Announcement:
    return change(site, _toggled(site, key))


def _with_vlan(site: Site, network: str, vlan: int) -> Layout:
    site.journal.note(f"  {network} is now in VLAN {vlan}")
    return replace(site.layout, vlans=site.layout.vlans | {network: vlan})


@operation(4)
def add_or_remove_network(site):
    networks = dict(site.layout.spare_networks)
    vlan = site.rng.choice(layout.SPARE_VLANS)
    if networks.pop(vlan, None) is None:
        networks[vlan] = _new_name(site)
    site.journal.note(f"  the spare networks are now {networks}")
    return change(site, replace(site.layout, spare_networks=networks))


@operation()
def add_or_remove_endpoint(site):
    return _toggle(site, "has_visitor")


@operation()
def add_or_remove_floating_ip(site):
    return _toggle(site, "has_visitor_floating_ip")


@operation()
def add_or_remove_rule(site):
    return _toggle(site, "has_rule")


@operation()
def add_or_remove_forward(site):
    return _toggle(site, "has_forward")


@operation(2)
def add_or_remove_host(site):
    return _toggle(site, "has_spare_host")


@operation()
def change_vlan(site):
    network = site.rng.choice(list(layout.OTHER_VLANS))
    (vlan,) = {layout.VLANS[network], layout.OTHER_VLANS[network]} - {site.layout.vlans[network]}
    return change(site, _with_vlan(site, network, vlan))


@operation()
def try_missing_vlan(site):
    network = site.rng.choice(list(layout.OTHER_VLANS))
    return try_and_let_expire(site, _with_vlan(site, network, layout.MISTYPED_VLAN))


@operation()
def let_confirmation_expire(site):
    keys = "has_spare_host", "has_visitor", "has_rule", "has_forward", "has_swapped_addresses"
    key = site.rng.choice(keys)
    return try_and_let_expire(site, _toggled(site, key))


@operation()
def write_acl_by_rest(site):
    after = _toggled(site, "has_rule")
    interruptions = plan(site, after)
    path = f"/topologies/{TOPOLOGY}/acls/{after.name('guard')}?wait={WAIT_SECONDS}"
    written = body_of(site.any_host().request("PUT", path, after.rules()))
    site.generations[written["generation"]] = after
    return adopt(site, after, interruptions)


@operation()
def rename_lan(site):
    return _rename(site, "rack")


@operation()
def rename_router(site):
    return _rename(site, "edge")


@operation()
def rename_network(site):
    return _rename(site, "web", "db", "wan", "stage")


@operation()
def rename_bridge(site):
    return _rename(site, *(f"br-{host}" for host in HOSTS))


@operation()
def rename_acl_or_endpoint(site):
    return _rename(site, "guard", "visitor")


@operation(2)
def roll_back(site):
    generation = site.rng.choice(sorted(site.generations)[-5:])
    site.journal.note(f"  back to generation {generation}")
    after = site.generations[generation]
    evacuate_for(site, after)
    command = "vswitchctl", "rollback", TOPOLOGY, "--to", str(generation), "--yes", "--json"
    result = site.lab.on(site.any_host().name, *command)
    assert result.returncode == 0, result.stderr
    done = json.loads(result.stdout)
    site.generations[done["generation"]] = after
    return adopt(site, after, done.get("interruptions", []))


@operation()
def migrate_vm(site):
    migrate_guest(site, site.layout.hosts)
    return Announcement()


@operation()
def swap_addresses(site):
    return _toggle(site, "has_swapped_addresses")


@operation()
def create_vm_again(site):
    with site.stopped_guest() as guest:
        guest.delete()
        guest.host = site.rng.choice([guest.host, *list_targets(site, site.layout.hosts)])
        site.journal.note(f"  the new VM has {guest.mac} on {guest.host}")
    return Announcement()


def _change_port_group(site: Site) -> Announcement:
    with site.stopped_guest() as guest:
        guest.port_group = "default" if guest.port_group == CLOSED_GROUP else CLOSED_GROUP
        site.journal.note(f"  the VM is now in the port group {guest.port_group}")
    client = site.namespace("front")
    check_reached(guest, client)
    if guest.port_group == CLOSED_GROUP:
        assert not connects(client, guest.address, layout.HTTP_PORT), "the VM lacks the ACL of its port group"
    return Announcement()


def _change_vm(site: Site) -> Announcement:
    return site.rng.choice((swap_addresses, create_vm_again, _change_port_group))(site)


@operation()
def change_vm_after_migration(site):
    migrate_guest(site, site.layout.hosts)
    return _change_vm(site)


@operation()
def swap_addresses_during_migration(site):
    targets = list_targets(site, site.layout.hosts)
    if not targets:
        return swap_addresses(site)
    after = _toggled(site, "has_swapped_addresses")
    interruptions = plan(site, after)
    with ThreadPoolExecutor() as pool:
        migration = pool.submit(site.guest.migrate, site.rng.choice(targets))
        until(lambda: migration.done() or _has_open_migration(site), "the migration begins")
        time.sleep(site.rng.uniform(0, MIGRATION_SECONDS))
        apply(site, after)
    migration.result()
    site.journal.count("migrations", "of the VM")
    return adopt(site, after, interruptions)


def _has_open_migration(site: Site) -> bool:
    return any(record["outcome"] != "finished" for record in site.lab.api("hv1", "/migrations"))


@operation()
def change_vm_after_maintenance(site):
    """Evacuate the spare host, which alone has no namespaces, and change the VM while that host is off."""
    if site.in_maintenance:
        perform(site, begin_or_end_maintenance)
    perform(site, _prepare_spare_host)
    migrate_guest(site, [SPARE_HOST])
    migrate_guest(site, HOSTS)
    command = "vswitchctl", "cluster", "maintenance", SPARE_HOST
    assert "is safe to switch off" in site.lab.run(site.any_host().name, *command)
    site.in_maintenance = SPARE_HOST
    site.lab.ok("fail", "shutdown", SPARE_HOST)
    site.journal.note(f"  {SPARE_HOST} is off")
    perform(site, _change_vm)
    site.lab.ok("heal", SPARE_HOST)
    until(lambda: is_in_sync(site, site.layout, max(site.generations)), f"{SPARE_HOST} is back")
    return begin_or_end_maintenance(site)


def _prepare_spare_host(site: Site) -> Announcement:
    """Add the host, and remove the networks whose gateways it could not hand over for lack of a VLAN."""
    networks = site.layout.spare_networks
    working = {vlan: name for vlan, name in networks.items() if vlan not in layout.MISSING_VLANS}
    return change(site, replace(site.layout, has_spare_host=True, spare_networks=working))


@operation(2)
def migrate_namespace(site):
    """Migrate a namespace, which must be refused exactly if the destination is unfit."""
    source = site.host_of("roamer")
    target = site.rng.choice([host for host in HOSTS if host != source])
    done = site.lab.on(source, "vswitchctl", "migrate", "roamer", "--to", target)
    site.journal.note(f"  to {target}: {(done.stdout + done.stderr).strip()}")
    is_unfit = target in (layout.HOST_WITHOUT_STAGE, site.in_maintenance)
    assert bool(done.returncode) == is_unfit
    site.journal.count("migrations", "refused" if is_unfit else "done")
    if not is_unfit:
        # The sockets of a namespace do not migrate, so the stream is started again.
        site.streams.pop(layout.TO_THE_ANCHOR).close()
        site.roamer_host = target
        until(lambda: not site.hosts[source].namespace("roamer").exists(), f"the namespace leaves {source}")
    return Announcement()


@operation(2)
def begin_or_end_maintenance(site):
    host = site.in_maintenance or site.rng.choice(HOSTS)
    options = ["--end"] if site.in_maintenance else []
    with _new_connections_through_nat(site):
        output = site.lab.output(site.any_host().name, "vswitchctl", "cluster", "maintenance", host, *options)
    site.journal.note(f"  {output.strip()}")
    site.in_maintenance = "" if options else host
    for view in site.any_host().get("/hosts"):
        assert bool(view["maintenance"]) == (view["name"] == site.in_maintenance), view
    return Announcement()


@operation()
def do_nothing(site):
    """Give the delayed effects of the earlier operations time to occur."""
    with _new_connections_through_nat(site):
        time.sleep(IDLE_SECONDS)
    return Announcement()


def _new_connections_through_nat(site: Site):
    client = site.rng.choice(("front", "cache", "store"))
    return new_connections(site.namespace(client), site.namespace(OUTSIDE), layout.INTERNET)
