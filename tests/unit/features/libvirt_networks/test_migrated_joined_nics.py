"""A VM that joined by name keeps its address through migrations, and ends up on the host that has it."""

import time
from collections.abc import Iterable
from itertools import pairwise

import pytest

from tests.support.database.clients import Open, connect
from tests.support.database.intent_server import unclustered_server
from tests.support.database.joined_nic_hosts import DOMAIN, MAC, JoinedNicHost
from tests.support.waiting import until
from vswitchctl.features.libvirt_networks import joined_nic_reports
from vswitchctl.features.libvirt_networks.nic_locations import list_unreleased_vms
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.model.views.events import EventKind
from vswitchctl.reconcile.outdated_nics import OutdatedNics, find_outdated_nics
from vswitchctl.reconcile.passes import Outcome
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.current_hosts import find_declared_switches
from vswitchctl.vms.migration.state_machine import Guest, GuestState, desired_reports
from vswitchctl.vms.recovery.finished_migrations import ReleasedVms

__all__ = ["connect"]

server = unclustered_server

TOPOLOGY = """
name: site
hosts:
  {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}, hv3: {address: 192.0.2.3}, hv4: {address: 192.0.2.4}}
networks: {web: {subnets: 10.1.0.0/24, libvirt: true}}
nodes: {fabric: {kind: overlay, hosts: all, encryption: none}}
"""

OFF = "shut off"


class Site:
    """Four hosts on a real database. The VM runs on hv1, and the hosts in `stopped` do nothing.

    The hosts in `late` take part in migrations, but do not get round to the rows of their NICs.
    """

    def __init__(self, connect: Open, monkeypatch: pytest.MonkeyPatch) -> None:
        self._monkeypatch = monkeypatch
        self._writes = 0
        self.stopped = set[str]()
        self.late = set[str]()
        self.hosts = {f"hv{n}": JoinedNicHost(f"hv{n}", connect(host=f"hv{n}")) for n in range(1, 5)}
        self.reader = connect(host="reader")
        self.reader.write(load_text(TOPOLOGY).require(), {})
        for host in self.hosts.values():
            until(host.store.read, "the host has the topology")
        self.hosts["hv1"].set_state("running")
        self.settle()
        self.address = self.vm()[1]

    def catch_up(self, store: IntentDatabase) -> None:
        """Wait until a replica has the current rows. A write returns only after earlier updates."""
        self._writes += 1
        store.report("site", 1, "applying", str(self._writes))

    def vm(self) -> tuple[str | None, tuple[str, ...]]:
        self.catch_up(self.reader)
        node = self.reader.read()["site"].topology.nodes["vm1"]
        return node.host, node.interfaces[MAC].ip

    def reporters(self) -> set[str]:
        self.catch_up(self.reader)
        return {member.host for member in self.reader.read()["site"].joined_nics}

    def unreleased(self, host: str) -> list[str]:
        self.catch_up(self.reader)
        _, arrivals = self.reader.guests_on_their_way()
        return list_unreleased_vms(self.reader.read(), host, arrivals, has_left=lambda uuid: False)

    def settle(self, expired: Iterable[str] = ()) -> None:
        """Let the hosts react to one another. The grace periods of the hosts in `expired` are over."""
        for _ in range(4):
            for name in sorted(self.hosts.keys() - self.stopped):
                self._monkeypatch.setattr(joined_nic_reports, "SETTLED", 0.0 if name in expired else 3600.0)
                self.catch_up(self.hosts[name].store)
                self._report_migration(self.hosts[name])
                if name not in self.late:
                    self.hosts[name].report()

    def _report_migration(self, host: JoinedNicHost) -> None:
        """Write the reports of the migration state machine, as the coordinator does."""
        topology, guests = host.store.documents()["site"], []
        if "vm1" in topology.nodes and topology.nodes["vm1"].interfaces:
            runs = any(domain.runs for domain in host.observed.domains)
            state = GuestState.RUNNING if runs else GuestState.ABSENT
            home, base = topology.nodes["vm1"].host or "", find_declared_switches(topology)["vm1"]
            guests = [Guest("site", "vm1", home, base, state, False, *host.store.guests_on_their_way())]
        host.store.report_guests(*desired_reports(host.host, guests))

    def migrate(self, source: str, destination: str, left: str | None = None) -> None:
        """Migrate the VM within the grace periods. `left` is the domain's new state on the source host."""
        self.hosts[destination].set_state("running")
        self.stopped.add(source)
        self.settle()
        self.hosts[source].set_state(left)
        self.catch_up(self.hosts[source].store)
        self._report_migration(self.hosts[source])
        self.stopped.remove(source)


@pytest.fixture
def site(connect: Open, monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(connect, monkeypatch)


@pytest.mark.ci  # It is too slow for the quick tier.
@pytest.mark.parametrize("leaves_a_row", [False, True], ids=["all daemons run", "a daemon stops"])
@pytest.mark.parametrize("route", ["123", "121", "1234", "1232", "1231", "12121"])
def test_a_vm_that_is_shut_off_stays_on_its_last_host(site: Site, route: str, leaves_a_row: bool) -> None:
    """The previous host leaves its row behind if its daemon stops, and for a minute if it runs 0.8.0."""
    *_, previous, last = hosts = [f"hv{digit}" for digit in route]
    for source, destination in pairwise(hosts):
        site.settle()
        site.migrate(source, destination)
    site.stopped = {previous} if leaves_a_row else set()
    site.settle()
    site.hosts[last].set_state(OFF)
    for expired in ((), ("hv1",), site.hosts):
        site.settle(expired)
        assert site.vm() == (last, site.address)
        assert last in site.reporters()
    site.stopped = set()
    site.settle(site.hosts)
    assert (site.vm(), site.reporters()) == ((last, site.address), {last})


def test_a_host_that_the_vm_passed_through_is_not_reported_as_refused(site: Site) -> None:
    site.late = {"hv1"}
    for source, destination in (("hv1", "hv2"), ("hv2", "hv3")):
        site.migrate(source, destination)
        site.settle()
    assert site.reporters() == {"hv1", "hv3"}
    site.late = set()
    site.settle(["hv1"])
    kinds = {event.kind for host in site.hosts.values() for event in host.journal.latest(50)}
    assert EventKind.MEMBER_REFUSED not in kinds


def test_a_cold_move_goes_to_the_new_host_despite_a_leftover_row(site: Site) -> None:
    """Only the members' rows announce the move, because no host reports the migration."""
    site.late = {"hv1"}
    site.migrate("hv1", "hv2")
    site.settle()
    site.migrate("hv2", "hv1")
    site.late = set()
    site.stopped = {"hv2"}
    site.settle()
    site.hosts["hv1"].set_state(OFF)
    site.hosts["hv3"].set_state("running")
    for name in ("hv3", "hv1"):
        site.catch_up(site.hosts[name].store)
        site.hosts[name].report()
    assert site.vm() == ("hv3", site.address)


def test_a_vm_that_was_transient_on_its_new_host_returns_to_its_definition(site: Site) -> None:
    site.migrate("hv1", "hv2", left=OFF)
    site.settle()
    site.hosts["hv2"].set_state(None)
    site.settle()
    assert site.vm() == ("hv1", site.address)


def test_a_vm_that_its_new_host_never_recorded_returns_after_the_grace_period(site: Site) -> None:
    site.late = {"hv2"}
    site.migrate("hv1", "hv2", left=OFF)
    site.settle()
    site.hosts["hv2"].set_state(None)
    site.settle()
    assert site.vm() == ("hv2", site.address), "hv2 may only be late with its row"
    site.settle(["hv1"])
    assert site.vm() == ("hv1", site.address)


def test_the_holder_wakes_when_its_grace_period_ends(site: Site) -> None:
    site.late = {"hv2"}
    site.migrate("hv1", "hv2")
    site.settle()
    began = time.monotonic()
    site.settle()
    elapsed, wait = time.monotonic() - began, site.hosts["hv1"].report()
    assert wait is not None and wait <= joined_nic_reports.SETTLED - elapsed


@pytest.mark.parametrize("remembers", [True, False], ids=["row remembered", "daemon restarted"])
def test_a_lock_keeps_only_other_vms_from_the_address(site: Site, remembers: bool) -> None:
    """hv1 keeps its locks, because its daemon stops after it has handed the VM over."""
    site.migrate("hv1", "hv2")
    site.settle(["hv1"])
    known, store = site.reader.read()["site"].joined_nics[-1:], site.hosts["hv3"].store
    site.hosts["hv2"].store.report_joined_nics([])
    assert site.reporters() == set()
    other = JoiningNic("site", "web", "", "uuid-0", "other", MAC)
    for nic, keeps_address in ((other, False), (other._replace(domain=DOMAIN, name="vm1"), True)):
        site.catch_up(store)
        store.report_joined_nics([nic], known if remembers else ())
        site.catch_up(store)
        (member,) = store.read()["site"].joined_nics
        assert ((member.ip,) == site.address) == keeps_address


@pytest.mark.parametrize("left", [None, OFF], ids=["undefined", "still defined"])
def test_the_holder_releases_a_vm_once_its_new_host_has_seen_the_handover(
    site: Site, left: str | None
) -> None:
    assert site.unreleased("hv1") == []
    site.migrate("hv1", "hv2", left)
    site.hosts["hv1"].report()
    assert (site.reporters(), site.unreleased("hv1")) == ({"hv1", "hv2"}, ["vm1"])
    site.settle()
    assert (site.reporters(), site.unreleased("hv1")) == ({"hv2"}, [])
    assert site.vm() == ("hv2", site.address)
    assert site.reader.guests_on_their_way() == ((), ())


def test_a_member_seals_a_released_vm_at_once_but_no_other(site: Site) -> None:
    member = ReleasedVms(site.reader, is_member=lambda: True)
    site.migrate("hv1", "hv2")
    site.catch_up(site.reader)
    member.seal()
    assert site.reporters() == {"hv1", "hv2"}
    site.settle()
    site.catch_up(site.reader)
    assert site.reader.open_handovers()
    member.seal()
    assert not site.reader.open_handovers()
    assert site.vm() == ("hv2", site.address)


def test_a_former_host_does_not_claim_a_vm_whose_nic_is_refused_for_a_moment(site: Site) -> None:
    site.migrate("hv1", "hv2", left=OFF)
    site.settle()
    address = site.address[0].partition("/")[0]
    taken = TOPOLOGY.replace("libvirt: true", f"libvirt: true, addresses: {{other: {address}}}")
    site.reader.write(load_text(taken).require(), {})
    site.late = {"hv2"}
    site.settle()
    assert site.reader.read()["site"].refused_nics
    assert site.reporters() == {"hv2"}


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("10.1.0.0", "10.2.0.0"),
        ("libvirt: true", "libvirt: true, addresses: {vm1: 10.1.0.9}"),
        ("web: {subnets: 10.1.0.0/24, libvirt: true", "www: {subnets: 10.1.0.0/24, libvirt: web"),
    ],
    ids=["subnet", "assigned address", "renamed network"],
)
def test_a_change_and_its_undoing_are_pending_until_the_nic_has_followed(
    site: Site, old: str, new: str
) -> None:
    judges = {host: OutdatedNics(host) for host in site.hosts}

    def pending_hosts() -> set[str]:
        site.catch_up(site.reader)
        intent = site.reader.read()
        done = {"site": Outcome(intent["site"].generation, verified=True, failures={}, pending={})}
        judged = {host: judge.judge(intent, ObservedDomains(), done) for host, judge in judges.items()}
        return {host for host, outcomes in judged.items() if not outcomes["site"].verified}

    assert pending_hosts() == set()
    for text in (TOPOLOGY.replace(old, new), TOPOLOGY):
        site.reader.write(load_text(text).require(), {})
        assert pending_hosts() == pending_hosts() == {"hv1"}
        site.catch_up(site.hosts["hv1"].store)
        site.hosts["hv1"].report()
        assert pending_hosts() == set()


def test_the_new_host_waits_for_a_former_host_that_still_holds_the_vm(site: Site) -> None:
    site.migrate("hv1", "hv2")
    site.stopped = {"hv1"}
    site.reader.write(load_text(TOPOLOGY.replace("10.1.0.0", "10.2.0.0")).require(), {})
    site.settle()
    site.catch_up(site.reader)
    assert [nic.host for nic in find_outdated_nics(site.reader.read()["site"], "hv2")] == ["hv1"]
