"""Joins NICs to networks by name: networks of topologies in libvirt, and a report of each NIC that names one.

Two threads, since a call to libvirt blocks as long as it hangs, and a new NIC cannot wait for that.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Set
from dataclasses import dataclass, field
from functools import partial

from vswitchctl.drivers.libvirt import LibvirtDriver
from vswitchctl.drivers.libvirt.lease_file import write_leases
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.features.libvirt_networks.network_state import foreign, joining_nics, missing, obsolete
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.memo import Latest, same
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.members import JoiningNic, Member, OwnNetwork, RefusedClaim
from vswitchctl.model.state.migrated_vms import Arrival
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Vm
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import Fact
from vswitchctl.time_scale import scaled
from vswitchctl.topology.members import effective
from vswitchctl.topology.queries.libvirt_networks import own_networks
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

SETTLED = scaled(60.0)
"""Seconds that the report on a domain stays after it has migrated away: its new host's is there by then. And
seconds that a domain runs here until its former host counts as dead, if that does not answer."""

RETRY_SECONDS = 10.0
"""Until a network is tried again that libvirt has refused."""

REFUSED_NETWORKS: Fact[Mapping[tuple[str, str], str]] = Fact("networks that libvirt refused to define", {})
"""The reason for each refusal, by the URI of libvirt and the name of the network."""


@dataclass(slots=True)
class Membership(Watcher):
    """Thread-safe: `wake`, `close`.

    answers: whether another host's daemon does; may block for some seconds.
    """

    host: str
    store: IntentDatabase
    loop: LoopHandle
    record_event: Callable[[NewEvent], object]
    answers: Callable[[str], bool]
    _told: Mapping[Owner, str] | None = None
    _own: Latest[dict[Owner, OwnNetwork]] = field(default_factory=lambda: Latest(own_networks))
    _known: dict[tuple[str, str], Member] = field(default_factory=dict)
    _left: dict[tuple[str, str], float] = field(default_factory=dict)
    _asked: set[tuple[str, str]] = field(default_factory=set)
    _refused: dict[tuple[str, str], str] = field(default_factory=dict)
    _told_claims: set[tuple[str, RefusedClaim]] = field(default_factory=set)
    _reported: tuple[object, ...] = ()
    _coming: tuple[Arrival, ...] = ()
    _networks: Worker = field(init=False)
    _members: Worker = field(init=False)

    def __post_init__(self) -> None:
        self._networks = Worker("update the libvirt networks", self._define)
        self._members = Worker("VM membership reporting", self._report)

    def start(self) -> None:
        self._networks.start()
        self._members.start()

    def wake(self) -> None:
        """Something may have changed in libvirt or the database. Returns at once."""
        self._networks.wake()
        self._members.wake()

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """A reconcile pass has seen other domains, or another intent."""
        if before.domains is not after.domains or before.outcomes.keys() != after.outcomes.keys():
            self.wake()

    def close(self) -> None:
        """End after the step under way."""
        self._networks.close()
        self._members.close()

    def _wanted(self) -> dict[Owner, OwnNetwork]:
        return self._own(self.host, *self.store.read().values())

    def _domains(self) -> ObservedDomains:
        return ObservedDomains() if self.loop.domains is None else self.loop.domains.read()

    # -- networks in libvirt -------------------------------------------------------------------------------

    def _define(self) -> float | None:
        """See `Worker`. Each libvirt that answers gets the networks that it lacks."""
        driver, domains = self.loop.domains, self._domains()
        if driver is None:
            return None
        wanted, results = list(self._wanted().values()), list[bool]()
        for uri in sorted(set(driver.uris) - domains.silent.keys()):
            for network in wanted:
                if missing(network, uri, domains) and not foreign(network, uri, domains):
                    results.append(self._try(uri, network.name, partial(driver.define_network, uri, network)))
            left = [
                network.uuid
                for network, users in obsolete(wanted, domains)
                if network.uri == uri and not users
            ]
            if left:
                results.append(self._try(uri, "", partial(driver.remove_networks, uri, left)))
        self.loop.submit(REFUSED_NETWORKS, dict(self._refused))
        if any(results):
            driver.refresh()  # other port groups cause no event
        return None if all(results) else RETRY_SECONDS

    def _try(self, uri: str, name: str, change: Callable[[], None]) -> bool:
        """Whether libvirt has done it; else the reason is logged, once."""
        try:
            change()
        except VswitchctlError as error:
            if self._refused.get((uri, name)) != str(error):
                LOG.warning("libvirt refused a change to a libvirt network: %s", error)
            self._refused[uri, name] = str(error)
            return False
        self._refused.pop((uri, name), None)
        return True

    # -- reports on members --------------------------------------------------------------------------------

    def _report(self) -> float | None:
        """See `Worker`. A host reports its domains, but for those that are shut off and that another one has.

        So a domain that is started on another host has its network there, and this one deletes its report.
        One that migrates away is reported until its new host's report is there, too.
        """
        domains, intent = self._domains(), self.store.read()
        _, arrivals = self.store.guests_on_their_way()
        if not self._left and same(self._reported, (domains, intent)) and arrivals == self._coming:
            return None
        reported = {
            (one.host, one.domain, one.mac): one for stored in intent.values() for one in stored.members
        }
        own = {key[1:]: one for key, one in reported.items() if key[0] == self.host}
        foreign_reports = {key[1:] for key in reported if key[0] != self.host}
        there = _elsewhere(self.host, intent, arrivals) | self._live_migrated_nics(own)
        named = joining_nics(self._wanted(), domains, [stored.declared for stored in intent.values()])
        here = {(nic.domain, nic.mac): nic for nic in named}
        found = {domain.uuid: domain for domain in domains.domains}
        counting = {(row.domain, row.mac): row for row in effective(reported.values())}
        first = {key: row.host for key, row in counting.items()}
        nics, lost = list[JoiningNic](), list[tuple[str, str]]()
        self._asked.clear()
        for key, nic in here.items():
            domain, elsewhere = found[nic.domain], key in foreign_reports and key in there
            if key not in own:
                if elsewhere and not domain.runs:
                    continue
            elif elsewhere and domain.runs:
                if first[key] != self.host and self._settled(key) and not self.answers(first[key]):
                    lost.append(key)
                    # If the holder disputes the claim, the waiting time starts again.
                    self._asked.remove(key)
            elif (
                key in foreign_reports
                and not domain.active
                and ((not elsewhere or self._settled(key)) if first[key] == self.host else elsewhere)
            ):
                continue
            nics.append(nic)
        gone = [one for key, one in own.items() if key not in here]
        nics += [one.nic for one in gone if self._stays(one, domains, there)]
        self._tell_refused_claims(intent)
        self._left = {key: since for key, since in self._left.items() if key in self._asked}
        # Of a host that is forgotten, the reports go, and its guests keep their addresses.
        self._known |= {key: row for key, row in counting.items() if key in here}
        self._known = {key: one for key, one in self._known.items() if key in here}
        running = {domain.uuid for domain in domains.domains if domain.active}
        self.store.report_members(nics, self._known.values(), lost, running)
        self._tell(intent, {domain for domain, _ in own})
        self._reported, self._coming = (domains, intent), arrivals
        return SETTLED if self._left else None

    def _live_migrated_nics(self, nics: Iterable[tuple[str, str]]) -> set[tuple[str, str]]:
        """NICs of domains that left by live migration. The destination host's report may come later."""
        driver = self.loop.domains
        return {key for key in nics if driver is not None and driver.has_left(key[0])}

    def _tell(self, intent: Intent, domains: Set[str]) -> None:
        """Record which of this host's NICs joined a network, or were refused, since the last call.

        The first one finds what was there before the daemon was started.
        """
        now = dict[Owner, str]()
        for name, stored in intent.items():
            declared = stored.declared.nodes
            for node_name, node in stored.topology.nodes.items() if stored.members else ():
                if node_name in declared or not isinstance(node, Vm) or node.domain not in domains:
                    continue
                for mac, interface in node.interfaces.items():
                    addresses = ", ".join(interface.ip) or "none"
                    owner = Owner(name, f"interfaces/{node_name}:{mac}")
                    now[owner] = (
                        f"{node.description} joined network '{interface.network}' (IP addresses: {addresses})"
                    )
                entity = f"nodes/{node_name}"
                if entity in stored.refused:
                    now[Owner(name, entity)] = f"{node.description}: {stored.refused[entity]}"
        told, self._told = self._told, now
        if told is None:
            return
        for owner, message in now.items():
            if told.get(owner) != message:
                refused = owner.entity.startswith("nodes/")
                kind = EventKind.MEMBER_REFUSED if refused else EventKind.MEMBER_JOINED
                self.record_event(NewEvent(kind, message, *owner))

    def _tell_refused_claims(self, intent: Intent) -> None:
        """Log each refused claim once. A claim that a moving VM could explain is logged only if it lasts."""
        claims = {(name, claim) for name, stored in intent.items() for claim in stored.refused_claims}
        self._told_claims &= claims
        for topology, claim in sorted(claims - self._told_claims):
            if not claim.temporary or self._settled((topology, claim.text)):
                self._told_claims.add((topology, claim))
                LOG.warning("topology '%s': %s", topology, claim.text, extra={"topology": topology})
                self.record_event(
                    NewEvent(EventKind.MEMBER_REFUSED, claim.text, topology, f"hosts/{claim.host}")
                )

    def _stays(self, member: Member, domains: ObservedDomains, there: Set[tuple[str, str]]) -> bool:
        """Whether the report on a NIC that does not name its network here, or not any more, stays."""
        domain = next((one for one in domains.domains if one.uuid == member.domain), None)
        if domain is not None:
            return domain.unread and not domain.interfaces
        key = member.domain, member.mac
        if domains.silent or key not in there:
            return bool(domains.silent)
        return not self._settled(key)

    def _settled(self, key: tuple[str, str]) -> bool:
        """Whether this was asked of a NIC by all calls of `_report` for long enough."""
        self._asked.add(key)
        return time.monotonic() - self._left.setdefault(key, time.monotonic()) >= SETTLED


def remove_own_networks(driver: LibvirtDriver) -> None:
    """Remove the networks of all topologies from libvirt, but for those that domains still name."""
    driver.refresh()
    for network, users in obsolete((), driver.read()):
        try:
            write_leases(network, ())
        except OSError as error:
            LOG.warning(
                "cannot delete the DHCP leases of libvirt network '%s': %s",
                network.name,
                error,
                extra={"bridge": network.bridge},
            )
        if users:
            LOG.warning(
                "libvirt network '%s' was not deleted, because these VMs still use the network: %s",
                network.name,
                ", ".join(users),
            )
            continue
        try:
            driver.remove_networks(network.uri, [network.uuid])
        except UserError as error:
            LOG.warning("cannot delete libvirt network '%s': %s", network.name, error)


def _elsewhere(host: str, intent: Intent, arrivals: Collection[Arrival]) -> set[tuple[str, str]]:
    """(domain, MAC address) of members that are on another host, or on their way there."""
    coming = {(arrival.topology, arrival.node) for arrival in arrivals if arrival.host != host}
    return {
        (node.domain, mac)
        for name, stored in intent.items()
        if stored.members
        for node_name, place in placement(stored.topology).items()
        if place not in ("", host) or (name, node_name) in coming
        for node in (stored.topology.nodes[node_name],)
        if isinstance(node, Vm)
        for mac in node.nics
    }
