"""Delete this host's networks, even if Open vSwitch or libvirt's library is no longer installed."""

import importlib
from contextlib import ExitStack, closing

from vswitchctl.daemon.single_instance import single_instance
from vswitchctl.drivers.dnsmasq.driver import ServiceDriver
from vswitchctl.drivers.netlink import NetlinkDriver
from vswitchctl.drivers.netlink.wireguard.device import delete_device
from vswitchctl.drivers.ovsdb.driver import OvsdbDriver
from vswitchctl.drivers.ovsdb.zone_limits import StoredLimits
from vswitchctl.drivers.processes.database_file import find_program
from vswitchctl.drivers.processes.embedded import Embedded, system_ovs_running
from vswitchctl.drivers.through_host.cleanup import remove_table, stop_forwarding
from vswitchctl.drivers.through_host.table import HOST_PORTS
from vswitchctl.errors import ApplyError, UserError
from vswitchctl.features.libvirt_networks.device_mtus import restore_original_mtus
from vswitchctl.features.tunnels.encryption.keys import KeyFiles
from vswitchctl.model.document.controllers import LINK_PATTERN
from vswitchctl.model.state.host_protection import ForeignDevices
from vswitchctl.model.state.resources import NetlinkState, ObservedOvs, OvsState
from vswitchctl.pipeline.app import load_apps
from vswitchctl.reconcile.device_diff import plan_wiring
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings
lazy from vswitchctl.daemon.loop_setup import ChangeNotifier, create_loop
lazy from vswitchctl.daemon.switch import Switch
lazy from vswitchctl.drivers.libvirt import LibvirtDriver
lazy from vswitchctl.features.libvirt_networks.definitions import remove_own_networks
lazy from vswitchctl.reconcile.host_protection import foreign_devices
lazy from vswitchctl.reconcile.remote.switches import ReadOnlyIntentStore

SWITCH_TIMEOUT = scaled(60.0)
"""The timeout in seconds for ovs-vswitchd to release the devices of deleted ports."""

REMOTE_SWITCH_TIMEOUT = scaled(10.0)
"""The timeout in seconds for cleaning up remote switches."""

NO_SWITCH = ObservedOvs(
    owned=OvsState(), ofports={}, errors={}, names={}, datapath_types=frozenset(), foreign=()
)


def delete_networks(settings: Settings) -> list[str]:
    """Delete all network objects that vswitchctl owns, and return a message for each failure.

    The caller must stop the daemon first. This function may start Open vSwitch, and leaves it running.
    """
    settings.make_directories()
    has_switch = _start_switch(settings)
    # Delete our links from Open vSwitch's run directory, which a purge keeps if it belongs to the system.
    for link in settings.ovs_rundir.glob(LINK_PATTERN):
        link.unlink()
    has_libvirt = _can_load_libvirt()
    if has_switch and has_libvirt:
        return _delete_with_loop(settings) + _undo_host_settings(settings)
    with single_instance():
        # With `has_all_uplinks` and no uplinks listed, every former uplink loses its packet filter.
        foreign = _delete_libvirt_networks(settings) if has_libvirt else ForeignDevices(has_all_uplinks=True)
        return _delete_devices(settings, has_switch, foreign) + _undo_host_settings(settings)


def _undo_host_settings(settings: Settings) -> list[str]:
    """Restore the MTUs, delete WireGuard and stop forwarding. Return a message for each failure."""
    mtu_errors = restore_original_mtus(settings.run_dir)
    failures = [f"MTU of {device}: {reason}" for device, reason in mtu_errors.items()]
    return failures + _delete_wireguard(settings) + _stop_forwarding()


def _delete_wireguard(settings: Settings) -> list[str]:
    """Delete the WireGuard device and its keys, and return a message if that fails."""
    try:
        delete_device()
        KeyFiles(settings.state_dir).delete()
    except (ApplyError, OSError) as error:
        return [f"WireGuard: {error}"]
    return []


def _stop_forwarding() -> list[str]:
    try:
        stop_forwarding()
        remove_table(HOST_PORTS)
    except (ApplyError, OSError) as error:
        return [f"forwarding: {error}"]
    return []


def _start_switch(settings: Settings) -> bool:
    """Start vswitchctl's own instance of Open vSwitch, unless the system's instance is running.

    Return False if Open vSwitch is not installed.
    """
    if system_ovs_running(settings):
        return True
    try:
        find_program("ovs-vswitchd")
    except UserError:
        return False
    Embedded(settings).up_ovs()
    return True


def _can_load_libvirt() -> bool:
    try:
        importlib.import_module("vswitchctl.drivers.libvirt")
    except ImportError:
        return False
    return True


def _delete_with_loop(settings: Settings) -> list[str]:
    """Run the reconcile loop without topologies, so that it deletes everything that vswitchctl owns."""
    with ExitStack() as stack:
        stack.enter_context(single_instance())
        switch = stack.enter_context(closing(Switch(settings, served=False)))
        loop = create_loop(
            switch=switch,
            store=ReadOnlyIntentStore(read=dict),  # Each read calls `dict()`, so it finds no topologies.
            apps=load_apps(),
            notifier=ChangeNotifier(),
            stack=stack,
        )
        last_pass = loop.finish(REMOTE_SWITCH_TIMEOUT)
        if not last_pass.stale:  # `stale` is the reason why the pass could not finish, if any.
            StoredLimits(switch.place.remote).clear()
            loop.ovs.set_zone_timeouts({})
        if loop.domains is not None:
            remove_own_networks(loop.domains)
    failures = [last_pass.stale] if last_pass.stale else []
    for outcome in last_pass.outcomes.values():
        # No further pass follows, so a removal that is still pending has failed.
        leftovers = {**outcome.pending, **outcome.failures} if outcome.gone else outcome.failures
        failures += [f"{owner.text}: {reason}" for owner, reason in leftovers.items()]
    return failures


def _delete_devices(settings: Settings, has_switch: bool, foreign: ForeignDevices) -> list[str]:
    """Delete vswitchctl's network devices directly, without the reconcile loop.

    This is the fallback for hosts on which Open vSwitch or the libvirt library is not installed.
    """
    ServiceDriver().retire(())  # Keep no dnsmasq process.
    with ExitStack() as stack:
        netlink = stack.enter_context(closing(NetlinkDriver()))
        switch = stack.enter_context(closing(OvsdbDriver(settings.ovs_remote))) if has_switch else None
        observed_devices = netlink.read()
        observed_switch = switch.read() if switch else NO_SWITCH
        # The desired state is empty, so the plan deletes everything that vswitchctl owns.
        plan = plan_wiring(NetlinkState(), OvsState(), observed_devices, observed_switch)
        failures = netlink.apply(plan.underlay_down)
        if switch is not None:
            failures += switch.apply(plan.ovs_down)
            switch.wait_applied(SWITCH_TIMEOUT)
            StoredLimits(lambda: settings.ovs_remote).clear()
            switch.set_zone_timeouts({})
        failures += netlink.apply(plan.netlink_down)
        # Remove the packet filters from NICs that are no longer uplinks.
        # Keep the packet filters of libvirt networks that VMs still use.
        netlink.repair_filters(foreign)
    return [f"{failure.change.owner.text}: {failure.message}" for failure in failures]


def _delete_libvirt_networks(settings: Settings) -> ForeignDevices:
    """Delete vswitchctl's unused libvirt networks.

    Return the remaining bridges and TAP devices, which still need their packet filters.
    """
    with closing(LibvirtDriver(settings.libvirts)) as driver:
        remove_own_networks(driver)
        return foreign_devices(networks={}, domains=driver.read(), uplinks={}, has_all_uplinks=True)
