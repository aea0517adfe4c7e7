"""Create and change namespaces, bridges, veth pairs and routes with pipelined netlink requests.

Nothing without our mark is touched. An object is marked before it is visible under its name: a namespace gets
its alias before its name, and a new link is in the group UNFINISHED until it has its alias.
"""

from __future__ import annotations

import errno
import os
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress

from pyroute2.netlink import rtnl

from vswitchctl.drivers.netlink import host_addresses, kernel, message, tap_plugging, tuns, underlays
from vswitchctl.drivers.netlink.addresses import set_addresses
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.host import Contents
from vswitchctl.drivers.netlink.needed_filters import is_host_port, is_kernel_port
from vswitchctl.drivers.netlink.new_namespaces import NewNamespaces
from vswitchctl.drivers.netlink.parse import parse_link, parse_nsid, parse_route
from vswitchctl.drivers.netlink.placement import Placement, place, taken
from vswitchctl.drivers.netlink.reader import LinkPlace
from vswitchctl.drivers.netlink.requests import Batch, Work, refused
from vswitchctl.drivers.netns import open_namespace, run_in_thread
from vswitchctl.drivers.syscalls import setns
from vswitchctl.model.state.changes import Change, Kind
from vswitchctl.model.state.host_protection import HostFilter
from vswitchctl.model.state.resources import (
    ROOT,
    LinuxBridgeSpec,
    NamespaceSpec,
    RouteSpec,
    VethEnd,
    VethSpec,
)

ALIAS_MOST = 255
"""Maximum length of an interface's alias in bytes: IFALIASZ of linux/if.h without the final NUL."""

NO_IPV6 = frozenset({errno.EAFNOSUPPORT, errno.EOPNOTSUPP})
"""Errors of a kernel without IPv6, where there is no link-local address to prevent."""


class Writer(Work):
    """Brings each resource to its desired state, whatever exists. Veth pairs are kept where possible."""

    def run(self, changes: Sequence[Change]) -> None:
        by_kind: dict[Kind, list[Change]] = defaultdict(list)
        for change in changes:
            if len(change.owner.alias.encode()) > ALIAS_MOST:
                self.fail(change, _too_long(change))
                self.done(1)
            else:
                by_kind[change.kind].append(change)
        if by_kind.keys() <= {Kind.TAP}:  # a guest that starts waits for it
            tap_plugging.take(self, by_kind[Kind.TAP])
            return
        self._wanted_routes: dict[str, tuple[Change, frozenset[RouteSpec]]] = {}
        self._namespaces(by_kind[Kind.NAMESPACE])
        self._placement = self._place(by_kind[Kind.LINUX_BRIDGE], by_kind[Kind.VETH])
        self.delete(host_addresses.rescued(self, self._placement.doomed))
        self._linux_bridges(by_kind[Kind.LINUX_BRIDGE])
        self._veths(by_kind[Kind.VETH])
        tap_plugging.take(self, by_kind[Kind.TAP])
        self._replace_tuns(by_kind[Kind.TUN])
        tuns.make(self, by_kind[Kind.TUN])
        underlays.set_underlays(self, by_kind[Kind.UNDERLAY])
        host_addresses.take_over(self, by_kind[Kind.HOST_PORT])
        self._set_routes()
        self.done(len(by_kind[Kind.NAMESPACE]))

    # -- namespaces --------------------------------------------------------------------------------------

    def _namespaces(self, changes: Sequence[Change]) -> None:
        new = []
        for change in changes:
            name = str(change.key)
            if self.host.is_foreign(name):
                self.fail(change, _namespace_taken(name))
            elif name in self.host.channels:
                batch = Batch()
                batch.add(change, _loopback(change.desired))
                self.send(name, batch)
            else:
                new.append(change)
        if new:
            run_in_thread(lambda: self._make_namespaces(new))
        for change in self.good(changes):
            self._wanted_routes[str(change.key)] = (change, change.desired.routes)

    def _make_namespaces(self, changes: Sequence[Change]) -> None:
        """Create namespaces; run in a thread of its own, since setns(2) moves the thread into each."""
        with closing(NewNamespaces(len(changes))) as new:
            for change in changes:
                name = str(change.key)
                self.touched.add(name)
                try:
                    self.host.channels[name] = self._adopt(new.take(), name, change.desired)
                except FileExistsError:
                    self.fail(change, _namespace_taken(name))
                except OSError as error:
                    self.fail(change, refused(change, error))

    def _adopt(self, descriptor: int, name: str, spec: NamespaceSpec) -> Channel:
        """Moves the calling thread into a new namespace, marks it, then names it. Raises OSError.

        Its channel reports no events yet: those of the devices that it gets would all be our own.
        """
        with ExitStack() as opened, ExitStack() as unfinished:
            opened.callback(os.close, descriptor)
            setns(descriptor)
            channel = unfinished.enter_context(closing(Channel(0)))
            (error,) = channel.run([_loopback(spec)])
            if error is not None:
                raise error
            channel.nsid = self._number(descriptor)
            kernel.name_namespace(name, self.host.mark(spec.owner))
            channel.identity = kernel.identity(name)
            unfinished.pop_all()
        return channel

    def _number(self, descriptor: int) -> int | None:
        """Assign a namespace an id (nsid) in the driver's own."""
        root = self.host.channels[ROOT]
        (error,) = root.run([message.new_nsid(descriptor)])
        if error is not None and error.errno != errno.EEXIST:
            raise error
        return parse_nsid(root.ask(message.get_nsid(descriptor)))

    # -- links -------------------------------------------------------------------------------------------

    def _place(self, bridges: Sequence[Change], veths: Sequence[Change]) -> Placement:
        placement = place(self.host, bridges, veths)
        kept = {end for pair in placement.pairs.values() for end in pair}
        for left in self.unfinished():
            # A crash may also come between marking the one end and the other.
            if left not in kept:
                placement.doomed.setdefault(left, None)
        for change, reason in placement.refused:
            self.fail(change, reason)
        return placement

    def _linux_bridges(self, changes: Sequence[Change]) -> None:
        made, batch = Batch(), Batch()
        for change in self.good(changes):
            if id(change) not in self._placement.bridges:
                made.add(change, message.new_bridge(str(change.key), change.desired.mtu))
        self.send(ROOT, made, taken)
        self._protect({str(change.key): HostFilter.ALL for change in self.good(changes)})
        for change in self.good(changes):
            spec: LinuxBridgeSpec = change.desired
            name = str(change.key)
            batch.add(change, message.no_link_local(name), NO_IPV6)
            batch.add(change, message.plain_bridge(name))
            if not spec.learning:
                batch.add(change, message.no_learning(name))
            batch.add(change, message.set_link(name, alias=spec.owner.alias, mtu=spec.mtu, up=True, group=0))
        self.send(ROOT, batch)
        self._bridges_there(changes)
        self.done(len(changes))

    def _bridges_there(self, changes: Sequence[Change]) -> None:
        """Collect the Linux bridges that links may be attached to: all but those that failed."""
        links = self.host.contents[ROOT].links.values()
        there = {link.name for link in links if link.kind == "bridge"}
        good = {str(change.key) for change in self.good(changes)}
        self._masters = there - {str(change.key) for change in changes} | good

    def _veths(self, changes: Sequence[Change]) -> None:
        ready = [change for change in self.good(changes) if self._has_its_place(change)]
        self._make([change for change in ready if id(change) not in self._placement.pairs])
        self._protect(dict(self._end_filters(ready)))
        batches = defaultdict[str, Batch](Batch)
        for change in self.good(ready):
            for end in _ends(change):
                self._set_end(change, end, batches[end.namespace])
        # The root namespace comes first, so that a link has a carrier when the end inside comes up.
        for namespace in sorted(batches):
            self.send(namespace, batches[namespace])
        for change in self.good(ready):
            for end in _ends(change):
                self._set_checksum(change, end)
        self.done(len(changes))

    def _end_filters(self, changes: Sequence[Change]) -> Iterator[tuple[str, HostFilter]]:
        """Yield the name and the filter of each veth end in the root namespace that needs a filter.

        An end that will become a port of the kernel datapath needs the filter until it is that port.
        """
        root = self.host.contents[ROOT]
        for change in self.good(changes):
            kept = self._placement.pairs.get(id(change), ())
            ports = {
                end.link.name for end in kept if end.namespace == ROOT and is_kernel_port(root, end.link)
            }
            for end in () if is_host_port(change.owner) else _ends(change):
                if end.namespace == ROOT and end.name not in ports:
                    yield end.name, HostFilter.LINK_LOCAL if end.master else HostFilter.ALL

    def _protect(self, filters: Mapping[str, HostFilter]) -> None:
        """Give devices of the root namespace their filters. A new device is still down at this point."""
        by_index = {}
        for name, kind in filters.items():
            with suppress(OSError):  # If the device is gone, the next request for it reports that.
                by_index[self.host.channels[ROOT].index(name)] = kind
        self.filters.prepare(by_index)

    def _has_its_place(self, change: Change) -> bool:
        """Whether the namespaces of both ends exist and are owned, and their Linux bridges exist."""
        for end in _ends(change):
            if end.namespace not in self.host.channels:
                self.fail(
                    change,
                    (
                        f"namespace '{end.namespace}' of device '{end.name}' does not exist or is not "
                        "managed by vswitchctl"
                    ),
                )
                return False
            if end.master is not None and end.master not in self._masters:
                self.fail(
                    change,
                    (
                        f"Linux bridge '{end.master}' of device '{end.name}' does not exist or is not "
                        "managed by vswitchctl"
                    ),
                )
                return False
        return True

    def _make(self, changes: Sequence[Change]) -> None:
        descriptors: dict[str, int] = {}
        batches = defaultdict[str, Batch](Batch)
        try:
            for change in changes:
                first, second = _ends(change)
                try:
                    descriptor = _descriptor(first, second, descriptors)
                except OSError as error:
                    self.fail(change, f"cannot open namespace '{second.namespace}': {error.strerror}")
                    continue
                peer = message.VethPeer(second.name, second.mtu, second.mac, descriptor)
                made = message.new_veth(first.name, first.mtu, first.mac, peer)
                batches[first.namespace].add(change, made)
                self.touched.add(second.namespace)
            for namespace, batch in batches.items():
                self.send(namespace, batch, taken)
        finally:
            for descriptor in descriptors.values():
                os.close(descriptor)

    def _set_end(self, change: Change, end: VethEnd, batch: Batch) -> None:
        before = self._before(change, end)
        channel = self.host.channels[end.namespace]
        try:
            index = channel.index(end.name)
            master = channel.index(end.master) if end.master else None
        except OSError as error:
            self.fail(
                change,
                (
                    f"device '{end.name}' or its bridge disappeared while the device was being configured: "
                    f"{error.strerror}"
                ),
            )
            return
        if not end.namespace and not end.addresses:
            batch.add(change, message.no_link_local(end.name), NO_IPV6)
        attributes = message.set_link(
            end.name,
            alias=change.desired.owner.alias,
            up=True,
            # A new end was made with these.
            mtu=end.mtu if before is not None else None,
            mac=end.mac if before is not None else None,
            master=0 if before is not None and before.master and master is None else master,
            group=0,
        )
        batch.add(change, attributes)
        there = before.addresses if before is not None else frozenset[str]()
        set_addresses(change, index, end.addresses, there, batch)

    def _before(self, change: Change, end: VethEnd) -> VethEnd | None:
        """The end as last read, None where the pair is new."""
        kept = self._placement.pairs.get(id(change))
        if kept is None:
            return None
        found = kept[0] if end == change.desired.a else kept[1]
        return self.host.contents[end.namespace].end(end.namespace, found.link)

    def _set_checksum(self, change: Change, end: VethEnd) -> None:
        kept = self._placement.pairs.get(id(change))
        if kept is None and end.tx_checksum:
            return
        try:
            kernel.set_tx_checksum(self.host.channels[end.namespace].fileno(), end.name, end.tx_checksum)
        except OSError as error:
            self.fail(
                change, f"cannot set the transmit checksum offload of device '{end.name}': {error.strerror}"
            )

    def _replace_tuns(self, changes: Sequence[Change]) -> None:
        """Delete TUN devices that have to be created anew."""
        doomed: dict[LinkPlace, Change | None] = {}
        for change in changes:
            if change.observed is not None and tuns.replaced(change.observed, change.desired):
                link = self.host.link(str(change.key), change.observed.name)
                if link is not None and link.marked == change.observed.owner:
                    doomed[LinkPlace(str(change.key), link)] = change
        self.delete(doomed)

    # -- routes ------------------------------------------------------------------------------------------

    def _set_routes(self) -> None:
        """Set routes, after the links: a route needs its gateway's subnet, and is deleted with its device."""
        for namespace in self.touched - {ROOT} - self._wanted_routes.keys():
            if namespace in self.host.contents and self.host.contents[namespace].routes:
                self._keep_routes(namespace, self.host.contents[namespace])
        for namespace, (change, wanted) in self._wanted_routes.items():
            there = self._routes_now(namespace) if wanted or namespace in self.host.contents else frozenset()
            batch = Batch()
            for spec in sorted(there - wanted, key=_after_gateway, reverse=True):
                batch.add(change, message.route(spec, add=False), {errno.ESRCH}, _route(spec))
            # A gateway outside the subnet needs a route to itself, which operators may have added by hand.
            by_hand = any(not spec.via for spec in wanted)
            devices = self._devices(namespace) if by_hand and wanted - there else {}
            for spec in sorted(wanted - there, key=_after_gateway):
                if spec.to == "::/0":
                    # Each device may have learned a route with the same metric, which would cause EEXIST.
                    for _ in self._devices(namespace):
                        batch.add(
                            change, message.delete_advertised_default_route(), {errno.ESRCH}, _route(spec)
                        )
                added = message.route(spec, add=True, device=devices.get(spec.device, 0), replace=by_hand)
                batch.add(change, added, part=_route(spec))
            self.send(namespace, batch)

    def _keep_routes(self, namespace: str, before: Contents) -> None:
        """Restore routes that the kernel dropped while an interface was created anew."""
        lost = sorted(before.routes - self._routes_now(namespace), key=str)
        # A route that cannot be restored shows as drift when the namespace is read next.
        self.host.channels[namespace].run([message.route(spec, add=True) for spec in lost])

    def _devices(self, namespace: str) -> dict[str, int]:
        """Name -> ifindex of the devices that exist now."""
        links = map(parse_link, self.host.channels[namespace].dump(rtnl.RTM_GETLINK))
        return {link.name: link.index for link in links}

    def _routes_now(self, namespace: str) -> frozenset[RouteSpec]:
        found = map(parse_route, self.host.channels[namespace].dump(rtnl.RTM_GETROUTE))
        return frozenset(spec for spec in found if spec is not None)


def _ends(change: Change) -> tuple[VethEnd, VethEnd]:
    spec: VethSpec = change.desired
    return spec.a, spec.b


def _loopback(spec: NamespaceSpec) -> bytes:
    return message.set_link("", index=message.LO_INDEX, alias=spec.owner.alias, up=True)


def _descriptor(home: VethEnd, end: VethEnd, opened: dict[str, int]) -> int | None:
    """A descriptor of the end's namespace, opened once; None where it is that of `home`."""
    if end.namespace == home.namespace:
        return None
    if end.namespace not in opened:
        opened[end.namespace] = open_namespace(end.namespace)
    return opened[end.namespace]


def _namespace_taken(name: str) -> str:
    return (
        f"namespace '{name}' already exists and is not managed by vswitchctl; rename the node or delete the "
        "namespace"
    )


def _after_gateway(spec: RouteSpec) -> tuple[bool, str]:
    """Sort key of routes in the order of creation: a gateway's own route comes first."""
    return bool(spec.via), str(spec)


def _route(spec: RouteSpec) -> str:
    return f"route {spec.to} {f'via {spec.via}' if spec.via else f'dev {spec.device}'}"


def _too_long(change: Change) -> str:
    alias = change.owner.alias
    return (
        f"cannot mark {change.kind} '{change.name}' as managed by vswitchctl: the device alias would be "
        f"{len(alias.encode())} bytes long, and the limit is {ALIAS_MOST} bytes; shorten the names of the "
        "topology and of its nodes"
    )
