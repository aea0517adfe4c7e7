"""Read and change network devices through rtnetlink, with a cache that kernel events invalidate."""

import errno
import os
import threading
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack
from dataclasses import replace
from itertools import chain

from pyroute2.netlink import rtnl

from vswitchctl.drivers.inotify import Inotify
from vswitchctl.drivers.netlink import kernel, shaping
from vswitchctl.drivers.netlink.channel import ROOT_EVENTS, Channel
from vswitchctl.drivers.netlink.device_usage import device_uses
from vswitchctl.drivers.netlink.epoll import URGENT, Mounts, Watch
from vswitchctl.drivers.netlink.host_filters import HostFilters
from vswitchctl.drivers.netlink.ingress_filter import (
    FILTER_EVENTS,
    changed_device,
)
from vswitchctl.drivers.netlink.inner_marks import find_external_node
from vswitchctl.drivers.netlink.link_events import is_relevant_event, outdates_cache, parse_final_counts
from vswitchctl.drivers.netlink.message import get_nsid
from vswitchctl.drivers.netlink.namespace_cache import HostNamespaces
from vswitchctl.drivers.netlink.parse import parse_ingress_index, parse_link_header, parse_nsid
from vswitchctl.drivers.netlink.qdiscs import link_speeds, root_qdiscs
from vswitchctl.drivers.netlink.reader import Assembler, read_contents, read_links
from vswitchctl.drivers.netlink.remover import Remover
from vswitchctl.drivers.netlink.writer import Writer
from vswitchctl.drivers.netns import NETNS_DIR, open_namespace, run_in_thread
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.counters import FinalCounts
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.host_protection import DeviceProtection, ForeignDevices, Repair
from vswitchctl.model.state.resources import LINKED_NAMESPACE, OWN_NAMESPACE, ROOT, ObservedNetlink
from vswitchctl.runtime.differences import without_none
from vswitchctl.runtime.file_limit import raise_file_limit
from vswitchctl.runtime.time_scale import scaled

# The names of three epoll event sources: /run/netns, the mount table and the wake-up pipe. All other event
# sources are named after network namespaces. The slash prevents name collisions, because a namespace name
# cannot contain a slash.
DIRECTORY = "/run/netns"
MOUNTS = "/mounts"
WAKE = "/wake"

NO_NAMESPACE_ERRNOS = frozenset({errno.ENOENT, errno.EINVAL})
"""open(2) and setns(2) report these errors if a file is missing or is not a network namespace."""


LINK_EVENTS = (rtnl.RTM_NEWLINK, rtnl.RTM_DELLINK)

MAX_SINGLE_LINK_READS = 64
"""The maximum number of changed devices that the driver reads from the kernel individually.

Above this limit, the driver dumps all devices. Each individual read is a system call, and 64 reads cost as
much as a dump of hundreds of devices.
"""

NAMESPACE_DELETION_TIMEOUT = scaled(0.3)
"""After a namespace is unmounted, the driver waits up to this many seconds before recreating it.

The delay gives a running `ip netns del` time to finish.
"""

BEING_REMOVED = "another process is deleting the namespace '{}', so the daemon will retry the change"

_NamedNamespaces = dict[str, tuple[int, int] | None]
"""The inode number and ctime of each namespace in /run/netns, or None for a file without a namespace."""


class NetlinkDriver:
    """Reads and changes the host's network devices and named network namespaces through netlink.

    The driver tags each of its devices in the interface alias. The tag of a namespace is in its file in
    /run/netns, where the programs inside cannot reach it.

    Several daemons may share /run/netns. Each daemon assigns an ID (nsid) to the namespaces that it creates,
    and ignores namespaces for which it sees no ID.

    A background thread calls `on_change` when the kernel reports a change. The callback must not do any I/O.
    After `apply`, the callback is not called until the next `read`. The class is thread-safe.
    """

    def __init__(self, on_change: Callable[[], None] | None = None) -> None:
        self._on_change = on_change or (lambda: None)
        self.final_counts = FinalCounts()
        self._lock = threading.RLock()
        self._watch = Watch()
        self._host = HostNamespaces()
        # The identity (inode number, ctime) of each namespace that this daemon does not manage.
        self._foreign: dict[str, tuple[int, int]] = {}
        self._refusal_reasons: dict[str, str] = {}
        self._unmounted_at: dict[str, float] = {}
        # The namespaces that must be read again. DIRECTORY asks for a new scan of /run/netns.
        self._dirty: set[str] = {ROOT, DIRECTORY}
        # True if the root namespace must be read again for a change that needs no `on_change` call.
        self._root_changed_quietly = False
        # The ifindexes of the devices in the root namespace that must be read again.
        self._dirty_links: set[int] = set()
        self._assembler = Assembler()
        self._observed: ObservedNetlink | None = None
        self._must_notify = False
        self._closing = False
        raise_file_limit()
        kernel.prepare_netns_dir()
        self._directory = Inotify(NETNS_DIR)
        self._wake_read, self._wake_write = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        # Each `Mounts` reports a change only once, so the event thread and the readers need one each.
        self._mounts = Mounts()
        self._mounts_for_readers = Mounts()
        self._watch.add(self._directory, DIRECTORY)
        self._watch.add(self._mounts, MOUNTS, URGENT)
        self._watch.add(self._wake_read, WAKE)
        self._host.channels[ROOT] = Channel(ROOT_EVENTS)
        self._filters = HostFilters(self._host.channels[ROOT])
        self._register(ROOT)
        self._thread = threading.Thread(target=self._follow, name="netlink", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop the event thread and close every socket. A second call does nothing."""
        with self._lock:
            if self._closing:
                return
            self._closing = True
            self._wake()
        self._thread.join()
        with self._lock:
            for name in list(self._host.channels):
                self._forget(name)
            self._watch.close()
            self._directory.close()
            self._mounts.close()
            self._mounts_for_readers.close()
            os.close(self._wake_read)
            os.close(self._wake_write)

    def read(self) -> ObservedNetlink:
        """Return the current state of the kernel's namespaces and devices. Raises ApplyError.

        If nothing has changed, the result is the same object as in the previous call. A veth pair is reported
        as broken if either interface is missing, is down or lacks vswitchctl's tag in its alias.
        """
        with self._lock:
            self._consume_events()
            if self._must_notify:
                # The kernel has reported changes, so wake the thread that calls the `on_change` callback.
                self._wake()
            if self._dirty or self._dirty_links or self._root_changed_quietly or self._observed is None:
                self._refresh()
                observed = self._assembler.assemble(self._host.contents, self._host.names)
                observed = replace(observed, foreign_namespaces=self._foreign_namespaces())
                if self._observed is None or observed != self._observed:
                    self._observed = observed
            return self._observed

    def apply(
        self, changes: Sequence[Change], progress: Callable[[int], None] | None = None
    ) -> list[Failure]:
        """Create, update or delete network devices and namespaces, and return the failed changes.

        Do not mix deletions with creations or updates in one call. The callback `progress` receives the
        number of newly completed changes.

        Raises ApplyError if the kernel does not reply. Some changes may have been applied in that case, so
        the caller must read the state again.
        """
        removal = bool(changes) and changes[0].action is Action.REMOVE
        with self._lock:
            self._recheck_ownership(changes)
            self.read()
            changes, postponed = self._reject_while_deleting(changes)
            open_channels = set(self._host.channels)
            work_class = Remover if removal else Writer
            work = work_class(self._host, self._filters, progress or (lambda _: None))
            try:
                work.run(changes)
            finally:
                for name in self._host.channels.keys() - open_channels:
                    self._host.channels[name].subscribe()
                    self._register(name)
                    self._foreign.pop(name, None)
                for name in self._host.dropped:
                    self._forget(name)
                self._host.dropped.clear()
                self._invalidate_changed(changes, work.touched)
            return [*postponed, *work.failures()]

    def add_missing_qdiscs(self) -> None:
        """Prepare unprotected devices for their tc ingress filters. Raises ApplyError.

        Adding a qdisc interrupts the device's traffic, and busy threads prolong the interruption. Call this
        method before the daemon's other threads have work to do.
        """
        with self._lock:
            self.read()
            self._filters.add_missing_qdiscs(self._host.contents[ROOT])

    def repair_filters(self, foreign: ForeignDevices) -> Repair:
        """Repair the tc ingress filters that keep VM traffic away from the host's IP stack.

        Raises ApplyError.
        """
        with self._lock:
            self.read()
            return self._filters.repair(self._host.contents[ROOT], foreign, self.read)

    def read_protections(self, foreign: ForeignDevices) -> tuple[DeviceProtection, ...]:
        """Report for each device whether its tc ingress filter protects the host's IP stack.

        The filters are read from the kernel. Raises ApplyError.
        """
        with self._lock:
            self.read()
            return self._filters.report(self._host.contents[ROOT], foreign)

    def seal_kernel_ports(self) -> None:
        """Add tc drop filters to vswitchctl's ports before the OVS kernel datapath is deleted.

        Without the datapath, frames from the ports would reach the host's IP stack. Raises ApplyError.
        """
        with self._lock:
            self.read()
            self._filters.seal_kernel_ports(self._host.contents[ROOT])

    def ingress_filtered(self) -> frozenset[str]:
        """Return the devices in the root namespace that have an ingress qdisc ('ingress' or 'clsact').

        A device is omitted if its only ingress filter belongs to vswitchctl. Raises ApplyError.
        """
        with self._lock:
            self.read()
            bodies = self._host.channels[ROOT].dump(rtnl.RTM_GETQDISC)
            links = self._host.contents[ROOT].by_index
            names = set[str]()
            for body in bodies:
                index = parse_ingress_index(body)
                link = None if index is None else links.get(index)
                if link is not None and not self._filters.has_only_ours(link.index):
                    names.add(link.name)
            return frozenset(names)

    def uses(self, names: Collection[str]) -> dict[str, DeviceUse]:
        """Read the addresses, default route, master and upper devices of each named device.

        The result shows whether the host is using a device, and is never cached. Raises ApplyError.
        """
        with self._lock:
            return device_uses(self._host.channels[ROOT], names)

    def qdiscs(self) -> dict[str, str]:
        """Return the kind of each configured egress qdisc in the root namespace, by device name.

        The qdiscs are read from the kernel on every call. Raises ApplyError.
        """
        with self._lock:
            self.read()
            links = self._host.contents[ROOT].by_index
            qdiscs = root_qdiscs(self._host.channels[ROOT])
            return {links[index].name: kind for index, kind in qdiscs.items() if index in links}

    def has_netem(self) -> bool:
        """Check whether the kernel can delay and lose packets. Raises ApplyError."""
        return shaping.has_netem()

    def speeds(self, names: Collection[str]) -> dict[str, int]:
        """Return the link speed in bit/s of each named device that reports a speed."""
        return link_speeds(names)

    def _foreign_namespaces(self) -> dict[str, str]:
        names = (name for name, owner in self._host.names.items() if owner is None)
        return {name: self._refusal_reasons.get(name, "") for name in names}

    def _follow(self) -> None:
        while True:
            ready = self._watch.ready(None)
            with self._lock:
                if self._closing:
                    return
                self._drain_wake_pipe()
                self._consume_events(ready)
                must_notify = self._must_notify
                self._must_notify = False
            if must_notify:
                self._on_change()

    def _wake(self) -> None:
        try:
            os.write(self._wake_write, b".")
        except BlockingIOError:
            return  # A full pipe means that a wake-up is already pending.

    def _drain_wake_pipe(self) -> None:
        """Empty the pipe that is used to wake the event thread.

        Call this method only from the event thread, or a wake-up could be lost.
        """
        try:
            os.read(self._wake_read, 4096)
        except BlockingIOError:
            return

    def _consume_events(self, ready: Collection[str] = ()) -> None:
        """Read the queued kernel events, and invalidate the affected cache entries.

        `ready` names the event sources that the caller has already received from epoll. The event thread must
        pass them, because epoll does not report a mount table change twice. Other threads can omit `ready`,
        because this method checks the mount table through a second file descriptor.
        """
        changed = {MOUNTS} if self._mounts_for_readers.changed() else set()
        for name in self._watch.ready(0) | changed | set(ready):
            if name == DIRECTORY:
                self._names_changed()
            elif name == MOUNTS:
                self._mounts_changed()
            elif name in self._host.channels:
                self._drain(name)

    def _drain(self, name: str) -> None:
        contents = self._host.contents.get(name)
        changed_links: set[int] = set()

        def handle_event(kind: int, body: bytes) -> None:
            if name == ROOT:
                self._handle_root_event(kind, body)
            if name in self._dirty:
                return
            if kind in shaping.SHAPING_EVENTS:
                index = None if contents is None else shaping.changed_device(body, contents.shapings)
                if index is not None and name == ROOT:
                    changed_links.add(index)
                elif index is not None:
                    self._mark_dirty(name)
            elif contents is not None and not is_relevant_event(contents, kind, body):
                if name == ROOT and not self._root_changed_quietly:
                    self._root_changed_quietly = outdates_cache(contents, kind, body)
            elif name == ROOT and kind in LINK_EVENTS:
                changed_links.add(_link_index(body))
            else:
                self._mark_dirty(name)

        has_lost_events = self._host.channels[name].drain(handle_event)
        if has_lost_events:
            self._mark_dirty(name)
            self._filters.forget_all()
        newly_dirty_links = changed_links - self._dirty_links
        if newly_dirty_links:
            self._must_notify = True
            self._dirty_links |= newly_dirty_links

    def _handle_root_event(self, kind: int, body: bytes) -> None:
        if kind in FILTER_EVENTS:
            index = changed_device(body)
            if index is not None and self._filters.forget(index):
                self._must_notify = True
        elif kind == rtnl.RTM_DELLINK:
            self._filters.forget(_link_index(body))
            self.final_counts.extend(parse_final_counts(body))

    def _mark_dirty(self, name: str) -> None:
        if name not in self._dirty:
            self._must_notify = True
        self._dirty.add(name)

    def _invalidate_changed(self, changes: Sequence[Change], namespaces: set[str]) -> None:
        """Invalidate the cached state of the namespaces that the driver has just modified.

        If only the devices of VMs were modified, invalidate only those devices.
        """
        devices_per_change = [_vm_devices(change) for change in changes]
        only_vm_devices_changed = all(devices_per_change)
        if only_vm_devices_changed:
            try:
                indexes = {self._host.channels[ROOT].index(name) for name in chain(*devices_per_change)}
            except OSError:
                pass  # A device has been deleted or could not be created, so invalidate the namespaces.
            else:
                self._dirty_links |= indexes
                return
        self._dirty |= namespaces | {DIRECTORY}

    def _names_changed(self) -> None:
        for name, deleted in self._directory.names():
            self._mark_dirty(DIRECTORY)
            if deleted:
                # Close the sockets in the deleted namespace, so that the kernel can destroy it.
                self._forget(name)
                self._unmounted_at.pop(name, None)

    def _mounts_changed(self) -> None:
        """Detect namespaces that have been mounted or unmounted under /run/netns.

        Watching the directory is not enough, because a namespace's file exists before the mount and may
        remain after the unmount.
        """
        mounted = without_none(kernel.named_namespaces())
        open_namespaces = {
            name: channel.identity for name, channel in self._host.channels.items() if name != ROOT
        }
        if mounted != open_namespaces | self._foreign:
            self._mark_dirty(DIRECTORY)
        for name, identity in open_namespaces.items():
            if mounted.get(name) != identity:
                self._forget(name)
                if name not in mounted:
                    self._unmounted_at[name] = time.monotonic()

    def _reject_while_deleting(self, changes: Sequence[Change]) -> tuple[Sequence[Change], list[Failure]]:
        """Reject changes to any namespace that another process is still deleting.

        `ip netns del` first unmounts a namespace and then deletes its file. Recreating the namespace between
        these steps would make the command fail.

        Return a tuple (accepted changes, failures).
        """
        now = time.monotonic()
        self._unmounted_at = {
            name: since
            for name, since in self._unmounted_at.items()
            if now - since < NAMESPACE_DELETION_TIMEOUT
        }
        being_deleted = {
            change.key
            for change in changes
            if change.kind is Kind.NAMESPACE and change.key in self._unmounted_at
        }
        if not being_deleted:
            return changes, []
        failures = [
            Failure(change, BEING_REMOVED.format(change.key))
            for change in changes
            if change.key in being_deleted
        ]
        return [change for change in changes if change.key not in being_deleted], failures

    def _recheck_ownership(self, changes: Sequence[Change]) -> None:
        """Make the driver recheck the ownership of each namespace in `changes`.

        The driver does not monitor unmanaged namespaces, so its cached information about them may be
        outdated.
        """
        for change in changes:
            if change.kind is Kind.NAMESPACE and self._foreign.pop(str(change.key), None) is not None:
                self._dirty.add(DIRECTORY)

    def _register(self, name: str) -> None:
        self._watch.add(self._host.channels[name].events, name)

    def _forget(self, name: str) -> None:
        channel = self._host.channels.pop(name, None)
        if channel is not None:
            self._watch.remove(channel.events)
            channel.close()
        self._host.contents.pop(name, None)

    def _refresh(self) -> None:
        dirty = self._dirty | ({ROOT} if self._root_changed_quietly else set())
        self._dirty = set()
        self._root_changed_quietly = False
        links = self._dirty_links
        self._dirty_links = set()
        try:
            if DIRECTORY in dirty:
                dirty |= self._find_namespaces()
            if links and ROOT not in dirty:
                refreshed = self._read_links(links)
                if not refreshed:
                    dirty.add(ROOT)
            # Sorting puts the root namespace first, against which the tags in the others are checked.
            for name in sorted(dirty & self._host.channels.keys()):
                self._read(name)
        except BaseException:
            self._dirty |= dirty
            self._dirty_links |= links
            raise

    def _read_links(self, indexes: Collection[int]) -> bool:
        """Refresh the given devices in the cache. Return False if the whole namespace must be read."""
        if len(indexes) > MAX_SINGLE_LINK_READS:
            return False
        contents = read_links(self._host.channels[ROOT], self._host.contents[ROOT], indexes)
        if contents is not None:
            self._host.contents[ROOT] = contents
        return contents is not None

    def _read(self, name: str) -> None:
        channel = self._host.channels[name]
        if name == ROOT:
            self._host.contents[ROOT] = read_contents(channel, ROOT, root=None)
            return
        root = self._host.contents[ROOT]
        contents = read_contents(channel, name, root)
        if channel.owner is not None:
            self._host.contents[name] = contents
            return
        if channel.external is None:
            channel.external = find_external_node(contents.by_index.values(), name, channel, root)
        if channel.external is not None:
            # A node uses this namespace, so it stays open. It has no owner, as it is another program's.
            self._host.contents[name] = replace(contents, external=channel.external)
            self._host.names[name] = None
        else:
            self._record_as_foreign(name, channel.identity)
            self._forget(name)

    def _record_as_foreign(self, name: str, identity: tuple[int, int]) -> None:
        self._foreign[name] = identity
        self._host.names[name] = None

    def _find_namespaces(self) -> set[str]:
        """Scan /run/netns, and return the names of the new network namespaces.

        Netlink sockets are opened for new namespaces and closed for deleted namespaces.
        """
        named = kernel.named_namespaces()
        self._forget_vanished_namespaces(named)
        self._record_refused_namespaces(named)
        self._record_other_names(named)
        new = {
            name: identity
            for name, identity in named.items()
            if identity is not None and name not in self._host.channels and name not in self._foreign
        }
        if new:
            run_in_thread(lambda: self._open(new))
        return set(new)

    def _forget_vanished_namespaces(self, named: _NamedNamespaces) -> None:
        """Forget each namespace whose name has been deleted or now refers to another namespace."""
        channels = self._host.channels
        for name in channels.keys() - {ROOT}:
            if named.get(name) != channels[name].identity:
                self._forget(name)
        self._foreign = {
            name: identity for name, identity in self._foreign.items() if named.get(name) == identity
        }

    def _record_refused_namespaces(self, named: _NamedNamespaces) -> None:
        """Refuse the names that are symbolic links or that refer to the daemon's own namespace."""
        self._refusal_reasons = {name: LINKED_NAMESPACE.format(name) for name in kernel.linked_namespaces()}
        for name, identity in named.items():
            if identity is None:
                continue
            inode, _ = identity
            if inode == self._host.inode:
                self._refusal_reasons[name] = OWN_NAMESPACE.format(name)
                self._foreign[name] = identity

    def _record_other_names(self, named: _NamedNamespaces) -> None:
        """Record the names of other programs without an owner, and the leftovers of a crash with theirs."""
        external = [name for name, contents in self._host.contents.items() if contents.external is not None]
        self._host.names.clear()
        self._host.names.update(dict.fromkeys((*self._foreign, *self._refusal_reasons, *external)))
        unmounted = [name for name, identity in named.items() if identity is None]
        for name in unmounted:
            owner = self._host.marked(name, identity=None)
            if owner is not None:
                self._host.names[name] = owner

    def _open(self, new: dict[str, tuple[int, int]]) -> None:
        """Open netlink sockets in each newly discovered network namespace.

        Call this method in a separate thread, because setns(2) changes the namespace of the calling thread.
        """
        for name, identity in new.items():
            try:
                channel = self._enter(name)
            except OSError as error:
                if error.errno not in NO_NAMESPACE_ERRNOS:
                    raise ApplyError(f"cannot enter namespace '{name}': {error.strerror}") from error
                channel = None
            if channel is None:
                self._record_as_foreign(name, identity)
                continue
            with ExitStack() as on_failure:
                on_failure.callback(channel.close)
                channel.owner = self._host.marked(name, identity)
                on_failure.pop_all()
            channel.identity = identity
            self._host.channels[name] = channel
            self._register(name)

    def _enter(self, name: str) -> Channel | None:
        """Enter a named network namespace, and open netlink sockets there. Raises OSError.

        Return None for a namespace without an ID (nsid). The daemon assigns an ID to every namespace that it
        manages.
        """
        descriptor = open_namespace(name)
        try:
            nsid = parse_nsid(self._host.channels[ROOT].ask(get_nsid(descriptor)))
            if nsid is None:
                return None
            channel = Channel.inside(descriptor)
            channel.nsid = nsid
            return channel
        finally:
            os.close(descriptor)


def _link_index(body: bytes) -> int:
    """Return the ifindex of the device that a link event describes."""
    _family, index = parse_link_header(body)
    return index


def _vm_devices(change: Change) -> tuple[str, ...]:
    """Return the names of a TAP device, or of a new veth pair within the root namespace, and else nothing."""
    if change.kind is Kind.TAP:
        return (change.key,)
    if change.kind is not Kind.VETH or change.action is not Action.ADD:
        return ()
    ends = change.desired.a, change.desired.b
    is_plain = all(end.namespace == ROOT and not (end.addresses or end.is_host_side) for end in ends)
    return tuple(end.name for end in ends) if is_plain else ()
