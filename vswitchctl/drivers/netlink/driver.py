"""rtnetlink driver: a cache of the kernel's state, invalidated by events, and changes to owned devices."""

from __future__ import annotations

import errno
import logging
import os
import threading
import time
from collections.abc import Callable, Collection, Sequence

from pyroute2.netlink import rtnl

from vswitchctl.drivers.netlink import kernel
from vswitchctl.drivers.netlink.channel import ROOT_EVENTS, Channel
from vswitchctl.drivers.netlink.epoll import URGENT, Mounts, Watch
from vswitchctl.drivers.netlink.host import HostNamespaces
from vswitchctl.drivers.netlink.host_filters import HostFilters
from vswitchctl.drivers.netlink.ingress_filter import (
    FILTER_EVENTS,
    changed_device,
    read_filters,
)
from vswitchctl.drivers.netlink.link_events import concerns, outdates
from vswitchctl.drivers.netlink.message import get_nsid
from vswitchctl.drivers.netlink.parse import Link, head, ingress_of, parse_nsid
from vswitchctl.drivers.netlink.qdiscs import link_speeds, root_qdiscs
from vswitchctl.drivers.netlink.reader import Assembler, read_contents, read_taps
from vswitchctl.drivers.netlink.remover import Remover
from vswitchctl.drivers.netlink.uses import device_uses
from vswitchctl.drivers.netlink.writer import Writer
from vswitchctl.drivers.netns import NETNS_DIR, open_namespace, run_in_thread
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.host_protection import DeviceProtection, ForeignDevices, Repair
from vswitchctl.model.state.resources import ROOT, ObservedNetlink
from vswitchctl.time_scale import scaled

LOG = logging.getLogger(__name__)

DIRECTORY, MOUNTS, WAKE = "/run/netns", "/mounts", "/wake"
"""Names in the watch of the directory of namespaces, the mount table, and the pipe that wakes the thread: no
namespace can have a name with a slash."""

NO_NAMESPACE = frozenset({errno.ENOENT, errno.EINVAL})
"""Errors of open(2) and setns(2) for a name that is gone, or is not that of a network namespace."""


LINK_EVENTS = (rtnl.RTM_NEWLINK, rtnl.RTM_DELLINK)

FEW_LINKS = 64
"""Maximum number of links read one by one: each is a system call, and a dump of hundreds costs as much."""

GOING_SECONDS = scaled(0.3)
"""How long an owned name without its namespace counts as being deleted by another process."""

BEING_REMOVED = "another process is deleting the namespace '{}', so the daemon will retry the change"


class NetlinkDriver:
    """Reads and changes named namespaces, and the links of the network namespace that it is created in.

    An owned namespace has our mark on its loopback, and an id in the driver's network namespace: other
    daemons on the machine, in namespaces of their own, share the directory of names. An owned link has its
    own mark. New objects are marked before they could count as foreign, also after a crash.

    `read` queries only namespaces that had an event. on_change() is called from a thread of the driver after
    each event, except those between an `apply` and the `read` after it; it must do no I/O. Thread-safe.
    """

    def __init__(self, on_change: Callable[[], None] | None = None) -> None:
        self._on_change = on_change or (lambda: None)
        self._lock = threading.RLock()
        self._watch = Watch()
        self._host = HostNamespaces()
        self._foreign: dict[str, tuple[int, int]] = {}
        self._going: dict[str, float] = {}
        self._dirty: set[str] = {ROOT, DIRECTORY}
        self._outdated = False
        self._dirty_links: set[int] = set()
        self._assembler = Assembler()
        self._observed: ObservedNetlink | None = None
        self._news = False
        self._closing = False
        kernel.raise_file_limit()
        kernel.prepare_netns_dir()
        self._directory = kernel.Inotify(NETNS_DIR)
        self._wake_read, self._wake_write = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        self._mounts, self._mounts_read = Mounts(), Mounts()
        self._watch.add(self._directory, DIRECTORY)
        self._watch.add(self._mounts, MOUNTS, URGENT)
        self._watch.add(self._wake_read, WAKE)
        self._host.channels[ROOT] = Channel(ROOT_EVENTS)
        self._filters = HostFilters(self._host.channels[ROOT])
        self._register(ROOT)
        self._thread = threading.Thread(target=self._follow, name="netlink", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """End the watch and close every socket. Idempotent."""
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
            self._mounts_read.close()
            os.close(self._wake_read)
            os.close(self._wake_write)

    def read(self) -> ObservedNetlink:
        """The kernel's state; the same object as last time where nothing changed. Raises ApplyError.

        An owned veth pair is `broken` if an end is missing, down, or carries no mark.
        """
        with self._lock:
            self._take_events()
            if self._news:
                # These events are consumed here, so the thread has to be woken to call on_change.
                self._wake()
            if self._dirty or self._dirty_links or self._outdated or self._observed is None:
                self._refresh()
                observed = self._assembler.assemble(self._host.contents, self._host.names)
                self._observed = self._observed if observed == self._observed else observed
            return self._observed

    def apply(
        self, changes: Sequence[Change], progress: Callable[[int], None] | None = None
    ) -> list[Failure]:
        """Make additions and changes, or removals: not both in one call. Touches only owned objects.

        Idempotent: what exists as desired is kept, owned objects in the way are deleted. progress is called
        with the number of further changes done. Raises ApplyError where the kernel does not answer, in which
        case any part may have been applied: read again.
        """
        removal = bool(changes) and changes[0].action is Action.REMOVE
        with self._lock:
            self._look_again(changes)
            self.read()
            changes, early = self._part_early(changes)
            open_channels = set(self._host.channels)
            work = (Remover if removal else Writer)(self._host, self._filters, progress or (lambda _: None))
            try:
                work.run(changes)
            finally:
                for name in self._host.channels.keys() - open_channels:
                    self._host.channels[name].subscribe()
                    self._register(name)
                for name in self._host.dropped:
                    self._forget(name)
                self._host.dropped.clear()
                self._touched(changes, work.touched)
            return [*early, *work.failures()]

    def repair_filters(self, foreign: ForeignDevices) -> Repair:
        """Give each device the filter that protects the host's IP stack. Raises ApplyError."""
        with self._lock:
            self.read()
            return self._filters.repair(self._host.contents[ROOT], foreign, self.read)

    def read_protections(self, foreign: ForeignDevices) -> tuple[DeviceProtection, ...]:
        """Read from the kernel whether each device has the filter that it needs. Raises ApplyError."""
        with self._lock:
            self.read()
            return self._filters.report(self._host.contents[ROOT], foreign)

    def seal_kernel_ports(self) -> None:
        """Add filters to our ports before the kernel datapath is deleted. Raises ApplyError."""
        with self._lock:
            self.read()
            self._filters.seal_kernel_ports(self._host.contents[ROOT])

    def ingress_filtered(self) -> frozenset[str]:
        """Return the devices in the root namespace that have an ingress qdisc ('ingress' or 'clsact').

        A device is left out if our own filter is its only ingress filter. Raises ApplyError.
        """
        with self._lock:
            self.read()
            bodies = self._host.channels[ROOT].dump(rtnl.RTM_GETQDISC)
            links = self._host.contents[ROOT].by_index
            filtered_links = (links.get(index) for index in map(ingress_of, bodies) if index is not None)
            return frozenset(link.name for link in filtered_links if link and not self._has_only_ours(link))

    def _has_only_ours(self, link: Link) -> bool:
        filters = read_filters(self._host.channels[ROOT], link.index)
        return filters.ours is not None and not filters.others

    def uses(self, names: Collection[str]) -> dict[str, DeviceUse]:
        """How the host itself uses these devices of the root namespace, read uncached. Raises ApplyError."""
        with self._lock:
            return device_uses(self._host.channels[ROOT], names)

    def qdiscs(self) -> dict[str, str]:
        """Devices in the root namespace with a configured egress qdisc -> its kind, read uncached.

        Raises ApplyError.
        """
        with self._lock:
            self.read()
            links = self._host.contents[ROOT].by_index
            qdiscs = root_qdiscs(self._host.channels[ROOT])
            return {links[index].name: kind for index, kind in qdiscs.items() if index in links}

    def speeds(self, names: Collection[str]) -> dict[str, int]:
        """Device -> link speed in bit/s, without devices that report none."""
        return link_speeds(names)

    # -- events ------------------------------------------------------------------------------------------

    def _follow(self) -> None:
        while True:
            ready = self._watch.ready(None)
            with self._lock:
                if self._closing:
                    return
                self._asleep()
                self._take_events(ready)
                news, self._news = self._news, False
            if news:
                self._on_change()

    def _wake(self) -> None:
        try:
            os.write(self._wake_write, b".")
        except BlockingIOError:
            return  # the pipe is full, so the thread wakes up anyway

    def _asleep(self) -> None:
        """Empty the wake-up pipe: only in the thread itself, or another would consume its wake-up."""
        try:
            os.read(self._wake_read, 4096)
        except BlockingIOError:
            return

    def _take_events(self, ready: Collection[str] = ()) -> None:
        """Mark what the waiting events make dirty, and discard them. Events on what is dirty are no news.

        ready: what the thread was woken for, as the mount table reports a change only once for each
        descriptor. `read` has its own descriptor, since it may run before the thread has the lock.
        """
        changed = {MOUNTS} if self._mounts_read.changed() else set()
        for name in self._watch.ready(0) | changed | set(ready):
            if name == DIRECTORY:
                self._names_changed()
            elif name == MOUNTS:
                self._mounts_changed()
            elif name in self._host.channels:
                self._drain(name)

    def _drain(self, name: str) -> None:
        contents = self._host.contents.get(name)
        links: set[int] = set()

        def look(kind: int, body: bytes) -> None:
            if name == ROOT:
                self._forget_changed_filters(kind, body)
            if name in self._dirty or kind in FILTER_EVENTS:
                return
            if contents is not None and not concerns(contents, kind, body):
                self._outdated = self._outdated or (name == ROOT and outdates(contents, kind, body))
                return
            if name == ROOT and kind in LINK_EVENTS:
                links.add(head(body)[1])
            else:
                self._mark(name)

        if self._host.channels[name].drain(look):
            self._mark(name)
            self._filters.forget_all()
        self._news = self._news or not links <= self._dirty_links
        self._dirty_links |= links

    def _forget_changed_filters(self, kind: int, body: bytes) -> None:
        if kind in FILTER_EVENTS and (index := changed_device(body)) is not None:
            self._news = self._filters.forget(index) or self._news
        elif kind == rtnl.RTM_DELLINK:
            self._filters.forget(head(body)[1])

    def _mark(self, name: str) -> None:
        self._news = self._news or name not in self._dirty
        self._dirty.add(name)

    def _touched(self, changes: Sequence[Change], namespaces: set[str]) -> None:
        """Mark what an apply changed as dirty: only the links where all changes are of TAPs."""
        links = self._host.contents[ROOT].links
        if all(change.kind is Kind.TAP and change.key in links for change in changes):
            self._dirty_links |= {links[change.key].index for change in changes}
        else:
            self._dirty |= namespaces | {DIRECTORY}

    def _names_changed(self) -> None:
        for name, went in self._directory.names():
            self._mark(DIRECTORY)
            if went:
                # An open socket would keep the deleted namespace alive.
                self._forget(name)
                self._going.pop(name, None)

    def _mounts_changed(self) -> None:
        """Find mounted and unmounted namespaces: a name's file precedes the mount, and may outlive it."""
        mounted = {
            name: identity for name, identity in kernel.named_namespaces().items() if identity is not None
        }
        known = {name: channel.identity for name, channel in self._host.channels.items() if name != ROOT}
        if mounted != known | self._foreign:
            self._mark(DIRECTORY)
        for name, identity in known.items():
            if mounted.get(name) != identity:
                self._forget(name)
                if name not in mounted:
                    self._going[name] = time.monotonic()

    def _part_early(self, changes: Sequence[Change]) -> tuple[Sequence[Change], list[Failure]]:
        """Split off changes to namespaces that another process is deleting, as failures.

        `ip netns del` unmounts and then unlinks; a namespace created between the two would make it fail.
        """
        now = time.monotonic()
        self._going = {name: since for name, since in self._going.items() if now - since < GOING_SECONDS}
        early = {c.key for c in changes if c.kind is Kind.NAMESPACE and c.key in self._going}
        if not early:
            return changes, []
        failures = [Failure(c, BEING_REMOVED.format(c.key)) for c in changes if c.key in early]
        return [change for change in changes if change.key not in early], failures

    def _look_again(self, changes: Sequence[Change]) -> None:
        """Re-read foreign namespaces with wanted names: no event reports that one carries our mark again."""
        for change in changes:
            if change.kind is Kind.NAMESPACE and self._foreign.pop(str(change.key), None) is not None:
                self._dirty.add(DIRECTORY)

    # -- reading -----------------------------------------------------------------------------------------

    def _register(self, name: str) -> None:
        self._watch.add(self._host.channels[name].events, name)

    def _forget(self, name: str) -> None:
        channel = self._host.channels.pop(name, None)
        if channel is not None:
            self._watch.remove(channel.events)
            channel.close()
        self._host.contents.pop(name, None)

    def _refresh(self) -> None:
        dirty, self._dirty = self._dirty | ({ROOT} if self._outdated else set()), set()
        self._outdated = False
        links, self._dirty_links = self._dirty_links, set()
        try:
            if DIRECTORY in dirty:
                dirty |= self._find_namespaces()
            if links and ROOT not in dirty and not self._read_taps(links):
                dirty.add(ROOT)
            for name in dirty & self._host.channels.keys():
                self._read(name)
        except BaseException:
            self._dirty |= dirty
            self._dirty_links |= links
            raise

    def _read_taps(self, indexes: Collection[int]) -> bool:
        """Read only these devices of the root namespace; False where all of it has to be read."""
        if len(indexes) > FEW_LINKS:
            return False
        contents = read_taps(self._host.channels[ROOT], self._host.contents[ROOT], indexes)
        if contents is not None:
            self._host.contents[ROOT] = contents
        return contents is not None

    def _read(self, name: str) -> None:
        channel = self._host.channels[name]
        contents = read_contents(channel, name)
        if name == ROOT or contents.owner is not None:
            self._host.contents[name] = contents
        else:
            self._disown(name, channel.identity)
            self._forget(name)

    def _disown(self, name: str, identity: tuple[int, int]) -> None:
        self._foreign[name] = identity
        self._host.names[name] = None

    def _find_namespaces(self) -> set[str]:
        """Open new namespaces under /run/netns, close deleted ones, and return the names to read."""
        named = kernel.named_namespaces()
        channels = self._host.channels
        for name in channels.keys() - {ROOT}:
            if named.get(name) != channels[name].identity:
                self._forget(name)
        self._foreign = {name: known for name, known in self._foreign.items() if named.get(name) == known}
        self._host.names.clear()
        self._host.names.update(dict.fromkeys(self._foreign))
        for name in (name for name, identity in named.items() if identity is None):
            owner = self._host.marked(name)
            if owner is not None:
                self._host.names[name] = owner
        new = {
            name: identity
            for name, identity in named.items()
            if identity is not None and name not in channels and name not in self._foreign
        }
        if new:
            run_in_thread(lambda: self._open(new))
        return set(new)

    def _open(self, new: dict[str, tuple[int, int]]) -> None:
        """Open channels to new namespaces; run in a thread of its own, since setns(2) moves the thread."""
        for name, identity in new.items():
            try:
                channel = self._enter(name)
            except OSError as error:
                if error.errno not in NO_NAMESPACE:
                    raise ApplyError(f"cannot enter namespace '{name}': {error.strerror}") from error
                channel = None
            if channel is None:
                self._disown(name, identity)
                continue
            channel.identity = identity
            self._host.channels[name] = channel
            self._register(name)

    def _enter(self, name: str) -> Channel | None:
        """A channel to a namespace, None where it has no id in the driver's own. Raises OSError."""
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
