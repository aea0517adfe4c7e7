"""The faults and scenarios in which hosts lose their power, and members a part of their log.

At most one member is damaged at a time, so the cluster must recover by itself. `History` notices if it has
lost an acknowledged write.
"""

import time
from concurrent.futures import wait
from functools import partial

from tests.support.database.log_damage import DAMAGES, LOG, tear_a_write
from tests.support.soak.checks import await_convergence
from tests.support.soak.database_scenarios import acl_write
from tests.support.soak.documents import HOSTS, MEMBERS
from tests.support.soak.hosts import Host
from tests.support.soak.site import Site
from tests.support.soak.steps import fault, scenario
from tests.support.waiting import PATIENCE
from vswitchctl.runtime.time_scale import scaled

ELECTION_SECONDS = scaled(4.0)
"""Two members that can form a majority elect a leader within this time."""


def _damage(site: Site, host: Host, position: int) -> None:
    name = site.rng.choice(list(DAMAGES))
    log = host.disk / LOG
    position = min(position, log.stat().st_size - 1)  # The server may have compacted the log.
    site.journal.note(f"  the log of {host.name} gets {name} at byte {position}")
    DAMAGES[name](log, position)
    site.journal.count("checks", "damaged logs")


def _log_size(host: Host) -> int:
    return (host.disk / LOG).stat().st_size


def _cut_power_everywhere(site: Site) -> None:
    hosts = site.unharmed()
    for host in site.rng.sample(hosts, len(hosts)):
        site.break_host(host, "host")
    for name in MEMBERS:
        if site.rng.random() < 0.6:
            site.journal.note(f"  the last write of {name} is torn")
            tear_a_write(site.hosts[name].disk / LOG)


def _return_one_by_one(site: Site, order: list[str]) -> None:
    """Start the hosts in this order, and give the first two members the chance to go on alone."""
    members = []
    for name in order:
        site.journal.note(f"  {name} returns")
        site.lab.ok("heal", name)
        if name in MEMBERS:
            members.append(site.hosts[name])
        if name in MEMBERS and len(members) == 2:
            time.sleep(ELECTION_SECONDS)
            write = partial(site.write, acl_write(site, "allow"), site.rng.choice(members))
            wait([site.start(write)], PATIENCE)


@fault()
def damage_member(site):
    victim = site.rng.choice(site.unharmed(MEMBERS))
    position = site.rng.randrange(_log_size(victim))
    site.break_host(victim, "host")
    _damage(site, victim, position)


def _cut_power_after_write(site: Site, *, is_intact_member_last: bool) -> None:
    """Let one member miss a write, and another one lose it in a power cut of the whole site."""
    absent, damaged, intact = site.rng.sample(site.unharmed(MEMBERS), 3)
    await_convergence(site)
    site.break_host(absent, "host")
    position = _log_size(damaged)
    site.insist(acl_write(site, "deny"), site.rng.choice((damaged, intact)))
    _cut_power_everywhere(site)
    _damage(site, damaged, position)
    order = site.rng.sample(HOSTS, len(HOSTS))
    if is_intact_member_last:
        order.sort(key=lambda name: name == intact.name)
    _return_one_by_one(site, order)


@scenario()
def cut_site_power_and_damage_member(site):
    _cut_power_after_write(site, is_intact_member_last=False)


@scenario()
def cut_site_power_and_delay_intact_member(site):
    _cut_power_after_write(site, is_intact_member_last=True)


@scenario()
def cut_site_power_during_write(site):
    """Cut the power of all hosts while their disks stay intact, apart from torn writes."""
    member = site.rng.choice(site.unharmed(MEMBERS))
    site.insist(acl_write(site, "deny"), member)
    site.start(partial(site.write, acl_write(site, "allow"), member))
    _cut_power_everywhere(site)
    _return_one_by_one(site, site.rng.sample(HOSTS, len(HOSTS)))
