"""Let the host resolve the names of the endpoints in the networks in which it has a port."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from typing import Final

from vswitchctl.drivers import resolved
from vswitchctl.drivers.resolved import LinkDns
from vswitchctl.errors import ApplyError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.logs import about
from vswitchctl.model.state.resources import Owner, Remark
from vswitchctl.model.topology import HostPort, Topology
from vswitchctl.reconcile.feature_hooks import RuntimeHooks
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.host_state import EntityStatus, StatusInputs
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import Fact
from vswitchctl.topology.queries.dhcp import domain_of, service_addresses
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

CHECK_INTERVAL: Final = 10.0
"""The seconds between two checks whether systemd-resolved has started, and between two attempts."""

NAME_WARNINGS: Final = Fact[Mapping[Owner, Remark]]("host ports whose DNS settings were refused", {})


def wanted_dns(topology: Topology) -> Iterator[tuple[Owner, str, LinkDns]]:
    """Yield the owner, the device and the DNS settings of each interface of a host port."""
    for name, node in topology.nodes.items():
        if type(node) is not HostPort:
            continue
        for device, interface in node.interfaces.items():
            services = service_addresses(topology, interface.network) if node.resolve_names else ()
            domain = domain_of(interface.network, topology.networks[interface.network]) if services else ""
            dns = LinkDns(tuple(str(service.address) for service in services), domain)
            yield Owner(topology.name, f"interfaces/{name}:{device}"), device, dns


class HostNames(Worker, Watcher):
    """A worker that passes the DNS service of each host port's network to systemd-resolved."""

    def __init__(self, loop: LoopHandle, store: IntentDatabase) -> None:
        super().__init__("give systemd-resolved the DNS settings of the host ports", self._update)
        self._loop = loop
        self._store = store
        self._applied: dict[int, LinkDns] = {}

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        if self._applied or _host_devices(after):
            self.wake()

    def _update(self) -> float | None:
        snapshot = self._loop.snapshot()
        devices = _host_devices(snapshot.last_pass)
        applied, warnings = dict[int, LinkDns](), dict[Owner, Remark]()
        for topology in set(devices.values()) if resolved.is_running() else ():
            stored = self._store.read().get(topology)
            for owner, device, dns in wanted_dns(stored.topology) if stored else ():
                # systemd-resolved forgets the settings of a deleted device, so they are kept by ifindex.
                index = resolved.find_index(device) if devices.get(device) == topology else None
                if index is None:
                    continue
                try:
                    if self._applied.get(index) != dns:
                        resolved.set_link_dns(index, dns)
                    applied[index] = dns
                except ApplyError as error:
                    warnings[owner] = Remark("in-sync", error.message)
        self._applied = applied
        if warnings != snapshot.fact(NAME_WARNINGS):
            for owner, remark in warnings.items():
                LOG.warning("%s: %s", owner.text, remark.reason, extra=about(owner))
            self._loop.submit(NAME_WARNINGS, warnings)
        return CHECK_INTERVAL if devices else None


def _host_devices(done: Pass) -> dict[str, str]:
    """Map each device that this host has for a host port to the name of its topology."""
    pairs = done.desired.netlink.veths.values()
    return {end.name: pair.owner.topology for pair in pairs for end in (pair.a, pair.b) if end.is_host_side}


def report_refused_settings(inputs: StatusInputs) -> EntityStatus:
    """Return a warning for each host port whose names the host cannot resolve."""
    warnings = NAME_WARNINGS.value_in(inputs.facts)
    return {}, {owner: remark for owner, remark in warnings.items() if owner.topology in inputs.intent}


HOOKS = RuntimeHooks(
    workers=lambda context: [HostNames(context.loop, context.store)],
    status_reporter=lambda: report_refused_settings,
)
