"""Define the networks of the topologies in libvirt, so that VMs can join them by name."""

import logging
from collections.abc import Callable, Mapping
from functools import partial
from typing import NamedTuple

from vswitchctl.drivers.libvirt import LibvirtDriver
from vswitchctl.drivers.libvirt.lease_file import write_leases
from vswitchctl.drivers.libvirt.static_hosts import undo_static_hosts
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.features.libvirt_networks.network_state import (
    find_obsolete_networks,
    find_obstacle,
    has_unused_network,
    is_name_taken,
    needs_definition,
)
from vswitchctl.model.state.domains import ObservedDomains, have_networks_changed
from vswitchctl.model.state.joined_nics import ManagedLibvirtNetwork
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.topology.queries.desired_libvirt_networks import list_desired_libvirt_networks

LOG = logging.getLogger(__name__)


class _Change(NamedTuple):
    """One call to libvirt, and the UUIDs of the networks that have a problem if the call fails."""

    uuids: list[str]
    run: Callable[[], None]


class NetworkDefinitions(HostSetting[str, ManagedLibvirtNetwork | None]):
    """Defines the networks in each reachable libvirt, and deletes unused obsolete ones. The key is the UUID.

    The value None stands for an obsolete network.

    A problem does not fail the topology, because the namespaces and the declared VMs work without libvirt's
    networks.
    """

    name = "the networks in libvirt"
    failure_status = "pending"
    awaits_removal = True

    def __init__(self, driver: LibvirtDriver) -> None:
        self._driver = driver

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[ManagedLibvirtNetwork | None]]:
        networks = list_desired_libvirt_networks(inputs.host, *inputs.intent.values())
        wanted: dict[str, Wanted[ManagedLibvirtNetwork | None]] = {}
        for owner, network in networks.items():
            obstacle = find_obstacle(network, self._driver.uris, inputs.domains)
            wanted[network.uuid] = Wanted(
                network, owner, Problem("pending", str(obstacle)) if obstacle else None
            )
        return wanted

    def read(
        self, wanted: Mapping[str, ManagedLibvirtNetwork | None], inputs: SettingInputs
    ) -> dict[str, ManagedLibvirtNetwork | None]:
        domains = self._driver.read()
        uris = self._driver.uris
        networks = [network for network in wanted.values() if network is not None]
        observed: dict[str, ManagedLibvirtNetwork | None] = {
            obsolete.uuid: None
            for obsolete, users in find_obsolete_networks(networks, domains)
            if not users and obsolete.uri not in domains.silent
        }
        for network in networks:
            is_outdated = any(
                needs_definition(network, uri, domains) for uri in uris if uri not in domains.silent
            )
            if not is_outdated and not find_obstacle(network, uris, domains):
                observed[network.uuid] = network
        return observed

    def apply(
        self, difference: Mapping[str, ManagedLibvirtNetwork | None], inputs: SettingInputs
    ) -> dict[str, Problem]:
        driver = self._driver
        domains = self._driver.read()
        networks = [network for network in difference.values() if network is not None]
        problems = {}
        for network in networks:
            obstacle = find_obstacle(network, driver.uris, domains)
            if obstacle:
                problems[network.uuid] = Problem("pending", str(obstacle))
        has_changed = False
        for uri in sorted(set(driver.uris) - domains.silent.keys()):
            for change in self._list_changes(uri, difference, domains):
                try:
                    change.run()
                    has_changed = True
                except VswitchctlError as error:
                    for uuid in change.uuids:
                        problems.setdefault(uuid, Problem("pending", str(error)))
        if has_changed:
            driver.refresh()  # libvirt sends no event when a port group changes.
        return problems

    def _list_changes(
        self, uri: str, difference: Mapping[str, ManagedLibvirtNetwork | None], domains: ObservedDomains
    ) -> list[_Change]:
        """Return the definitions that the libvirt at `uri` needs, and then the removal of unused networks."""
        changes = []
        for network in difference.values():
            if network is None:
                continue
            if needs_definition(network, uri, domains) and not is_name_taken(network, uri, domains):
                changes.append(_Change([network.uuid], partial(self._driver.define_network, uri, network)))
        unwanted = {uuid for uuid, network in difference.items() if network is None}
        unused = [
            obsolete.uuid
            for obsolete, users in find_obsolete_networks(wanted=(), domains=domains)
            if obsolete.uri == uri and not users and obsolete.uuid in unwanted
        ]
        if unused:
            changes.append(_Change(unused, partial(self._driver.remove_networks, uri, unused)))
        return changes

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        """Check for a changed network, and for a change of the VMs that may have left a network unused."""
        if before.domains is after.domains:
            return False
        if after.domains is None or have_networks_changed(before.domains, after.domains):
            return True
        return has_unused_network(after.domains)

    def describe_waiting(self, value: ManagedLibvirtNetwork | None) -> str:
        name = None if value is None else value.name
        return f"network '{name}' is not up to date in libvirt yet"


def remove_own_networks(driver: LibvirtDriver) -> None:
    """Delete the networks of all topologies from libvirt, except the networks that VMs still use.

    The adopted networks lose the static hosts that vswitchctl has written.
    """
    driver.refresh()
    for failure in undo_static_hosts(driver.read()):
        LOG.warning("cannot delete %s", failure)
    for network, users in find_obsolete_networks(wanted=(), domains=driver.read()):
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
