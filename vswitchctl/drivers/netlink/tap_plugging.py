"""Move the TAP devices of VMs out of the Linux bridges where libvirt put them, and back again.

Before moving a device, vswitchctl saves an ownership tag and the bridge's name in the device's interface
alias. vswitchctl clears the alias after moving the device back. Only libvirt creates and deletes the TAP
devices.
"""

import errno
import logging
from collections.abc import Sequence
from contextlib import suppress

from vswitchctl.drivers.netlink import message
from vswitchctl.drivers.netlink.bridge_guard import PLUGGED, create_guard_table, unguard
from vswitchctl.drivers.netlink.bridge_port import port_settings
from vswitchctl.drivers.netlink.needed_filters import is_kernel_port
from vswitchctl.drivers.netlink.parse import TAP, Link
from vswitchctl.drivers.netlink.requests import Batch, Work
from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.host_protection import HostFilter
from vswitchctl.model.state.resources import ROOT, TapSpec

LOG = logging.getLogger(__name__)

DEVICE_GONE_ERRNOS = (errno.ENODEV,)
"""These errors mean that a TAP device no longer exists, because its VM has stopped.

The errors are ignored, and a netlink event reports the deletion.
"""

_DEFAULT_GROUP = 0
"""The interface group of a device that has not been put in any other group."""

_NO_MASTER = 0
"""Setting a device's master to this ifindex detaches the device."""


def alias(spec: TapSpec) -> str:
    return f"{spec.owner.alias} {spec.former}".rstrip()


def plug_taps(work: Work, changes: Sequence[Change]) -> None:
    """Take over TAP devices from libvirt, and bring them up.

    Each device is tagged as managed by vswitchctl, and removed from libvirt's Linux bridge. If the desired
    state names another Linux bridge, the device is attached to that bridge. Missing devices are skipped.
    """
    batch = Batch()
    if any(not change.desired.master for change in changes):
        _isolate_from_bridges()
    _leave_detours(work, [change for change in changes if _changes_owner(change)])
    _add_tap_filters(work, changes)
    for change in changes:
        name = str(change.key)
        spec = change.desired
        link = _find_tap(work, name)
        if link is None:
            continue
        if _has_foreign_alias(link):
            work.fail(
                change,
                (
                    f"TAP device '{name}' has the alias '{link.alias}', which vswitchctl did not set; "
                    "remove the alias"
                ),
            )
            continue
        group = _DEFAULT_GROUP if spec.master else PLUGGED
        batch.add(change, message.set_link(name, alias=alias(spec), group=group), DEVICE_GONE_ERRNOS)
        master = _desired_master_index(work, change, link)
        batch.add(change, message.set_link(name, master=master, up=True), DEVICE_GONE_ERRNOS)
    work.send(ROOT, batch)
    work.done(len(changes))


def restore_taps(work: Work, changes: Sequence[Change]) -> None:
    """Move each TAP device back into the Linux bridge where libvirt had put it, if that bridge exists.

    The move fails while the device is still an Open vSwitch port (do_set_master in net/core/rtnetlink.c). To
    allow a retry, the bridge's name stays saved in the device's interface alias until the move succeeds.
    """
    restored = list[Change]()
    _leave_detours(work, [change for change in changes if _is_marked_for(work, change)])
    for change in changes:
        name = str(change.key)
        link = _find_tap(work, name)
        if link is None or (mark := link.tap_mark) is None:
            continue
        owner, bridge_and_settings = mark
        if owner != change.owner:
            continue
        batch = Batch()
        batch.add(change, message.set_link(name, group=_DEFAULT_GROUP), DEVICE_GONE_ERRNOS)
        bridge_name, _, settings = bridge_and_settings.partition(" ")
        bridge = work.host.link(ROOT, bridge_name) if bridge_name else None
        if bridge is not None and bridge.kind == "bridge":
            for request in _join_as_edge_port(name, bridge):
                batch.add(change, request, DEVICE_GONE_ERRNOS)
            for request, label in port_settings(link.index, settings):
                batch.add(change, request, DEVICE_GONE_ERRNOS, label)
        elif change.observed.master:
            batch.add(change, message.set_link(name, master=_NO_MASTER), DEVICE_GONE_ERRNOS)
        restored.append(change)
        work.send(ROOT, batch)
    alias_removals = Batch()
    for change in work.not_failed(restored):
        alias_removals.add(change, message.set_link(str(change.key), alias=""), DEVICE_GONE_ERRNOS)
    work.send(ROOT, alias_removals)
    # Delete the nftables table once no other TAP device is attached to Open vSwitch.
    returned = {change.key for change in changes}
    remaining = (link for name, link in work.host.contents[ROOT].links.items() if name not in returned)
    if not any(link.group == PLUGGED for link in remaining):
        with suppress(OSError):  # Ignore errors, because the kernel may lack nftables for bridges.
            unguard()
    work.done(len(changes))


def _join_as_edge_port(name: str, bridge: Link) -> list[bytes]:
    """Return the requests that add a device to a Linux bridge, where it forwards at once.

    The kernel's STP has no edge ports. However, a port that joins while STP is off skips the forward delay,
    and the others keep their states (br_make_forwarding and br_stp_stop in net/bridge). Send the requests in
    one write, so that a crash cannot leave STP off.
    """
    join = message.set_link(name, master=bridge.index)
    if not bridge.kernel_stp:
        return [join]
    return [message.set_stp(bridge.index, enabled=False), join, message.set_stp(bridge.index, enabled=True)]


def _has_foreign_alias(link: Link) -> bool:
    return bool(link.alias) and link.tap_mark is None


def _changes_owner(change: Change) -> bool:
    return change.observed is not None and change.observed.owner != change.desired.owner


def _is_marked_for(work: Work, change: Change) -> bool:
    link = _find_tap(work, str(change.key))
    return link is not None and link.marked == change.owner


def _leave_detours(work: Work, changes: Sequence[Change]) -> None:
    """Disconnect TAP devices from their checksum detours, which may serve other VMs next."""
    links = (_find_tap(work, str(change.key)) for change in changes)
    work.filters.end_redirects(link.index for link in links if link is not None)


def _add_tap_filters(work: Work, changes: Sequence[Change]) -> None:
    """Add tc ingress filters to TAP devices, so that VM traffic cannot reach the host's IP stack.

    The filter must be in place before a device comes up or leaves a Linux bridge.

    If a device is already up and unattached, its filter is postponed. The device may be about to join the
    Open vSwitch kernel datapath, which needs no filter.
    """
    root = work.host.contents[ROOT]
    filters = dict[int, HostFilter]()
    for change in changes:
        link = _find_tap(work, str(change.key))
        if link is None or _has_foreign_alias(link) or is_kernel_port(root, link):
            continue
        if change.desired.master in root.links and root.links[change.desired.master].owner is None:
            continue  # Do not filter a TAP device that joins an unmanaged Linux bridge.
        if change.desired.master:
            filters[link.index] = HostFilter.LINK_LOCAL
        elif link.master or not link.up:
            work.filters.drop_ingress_qdisc(link.index)
            filters[link.index] = HostFilter.ALL
    work.filters.prepare(filters)


def _isolate_from_bridges() -> None:
    try:
        create_guard_table()
    except OSError as error:
        LOG.warning(
            (
                "VM isolation is at risk while the vswitchctl daemon is stopped. If libvirtd starts "
                "during that time, VMs might reach each other through a Linux bridge. Cause: %s"
            ),
            error,
        )


def _desired_master_index(work: Work, change: Change, link: Link) -> int | None:
    """Return the ifindex of the Linux bridge that a TAP device must join.

    Return `_NO_MASTER` to detach the device, or None to leave its master unchanged. If the bridge does not
    exist, record the change as failed and return None.
    """
    wanted = change.desired.master
    if not wanted and is_kernel_port(work.host.contents[ROOT], link):
        # The device is where it belongs. Linux would also refuse to detach it, because `ovs-system` has no
        # ndo_del_slave (do_set_master in net/core/rtnetlink.c).
        return None
    if not wanted:
        return _NO_MASTER if link.master else None
    try:  # Query the kernel instead of the cache, because the bridge may have just been created.
        return work.host.channels[ROOT].index(wanted)
    except OSError:
        work.fail(
            change,
            (
                f"cannot attach TAP device '{link.name}' to Linux bridge '{wanted}', because the bridge "
                "does not exist"
            ),
        )
        return None


def _find_tap(work: Work, name: str) -> Link | None:
    link = work.host.link(ROOT, name)
    return link if link is not None and link.kind == TAP else None
