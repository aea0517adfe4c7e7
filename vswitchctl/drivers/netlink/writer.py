"""Create and change namespaces, bridges, veth pairs and routes with pipelined netlink requests.

vswitchctl changes only its own objects, which it recognizes by an ownership tag. Two rules keep new
objects recognizable after a crash:
- A namespace gets its name only from a file in /run/netns that already holds the tag.
- A new device stays in a reserved interface group until it has been tagged.
"""

import errno
import os
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial

from pyroute2.netlink import rtnl

from vswitchctl.drivers import ethtool
from vswitchctl.drivers.netlink import host_addresses, kernel, message, tap_plugging, tuns, underlays
from vswitchctl.drivers.netlink.addresses import set_addresses
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.displaced_routes import read_routes_with_our_metric
from vswitchctl.drivers.netlink.external_namespaces import NOT_EXTERNAL, enter_external
from vswitchctl.drivers.netlink.namespace_cache import Contents
from vswitchctl.drivers.netlink.needed_filters import is_host_port, is_kernel_port
from vswitchctl.drivers.netlink.new_namespaces import NewNamespaces
from vswitchctl.drivers.netlink.own_addresses import own_addresses_program
from vswitchctl.drivers.netlink.parse import parse_link, parse_nsid, parse_route
from vswitchctl.drivers.netlink.placement import Placement, describe_creation_error, plan_placement
from vswitchctl.drivers.netlink.reader import LocatedLink, read_contents
from vswitchctl.drivers.netlink.requests import Batch, Work, refused
from vswitchctl.drivers.netlink.veth_shaping import VethShaper
from vswitchctl.drivers.netns import open_namespace, run_in_thread
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.changes import Change, Kind
from vswitchctl.model.state.host_protection import HostFilter, IngressFilter, OwnAddresses
from vswitchctl.model.state.resources import (
    ROOT,
    LinuxBridgeSpec,
    NamespaceSpec,
    RouteSpec,
    VethEnd,
    VethSpec,
)

MAX_ALIAS_BYTES = 255
"""An interface alias has at most this many bytes (IFALIASZ in linux/if.h, minus the final NUL)."""

NO_IPV6_ERRNOS = frozenset({errno.EAFNOSUPPORT, errno.EOPNOTSUPP})
"""These errors mean that the kernel has no IPv6 support.

The driver ignores them when it disables IPv6 link-local addresses.
"""


class Writer(Work):
    """Creates and updates network namespaces, devices and routes to match the desired state."""

    def run(self, changes: Sequence[Change]) -> None:
        by_kind: dict[Kind, list[Change]] = defaultdict(list)
        for change in changes:
            if len(change.owner.alias.encode()) > MAX_ALIAS_BYTES:
                self.fail(change, _describe_long_alias(change))
                self.done(1)
            else:
                by_kind[change.kind].append(change)
        # If only TAP devices change, skip the other steps, so that a booting VM is connected quickly.
        if by_kind.keys() <= {Kind.TAP}:
            tap_plugging.plug_taps(self, by_kind[Kind.TAP])
            return
        self._wanted_routes: dict[str, tuple[Change, frozenset[RouteSpec]]] = {}
        self._configured_ends = set[tuple[str, str]]()
        self._shaper = VethShaper(self)
        self._set_namespaces(by_kind[Kind.NAMESPACE])
        self._placement = self._place(by_kind[Kind.LINUX_BRIDGE], by_kind[Kind.VETH])
        self.delete(host_addresses.restore_host_addresses(self, self._placement.doomed))
        self._set_linux_bridges(by_kind[Kind.LINUX_BRIDGE])
        self._set_veths(by_kind[Kind.VETH])
        tap_plugging.plug_taps(self, by_kind[Kind.TAP])
        self._replace_tuns(by_kind[Kind.TUN])
        tuns.configure_tuns(self, by_kind[Kind.TUN])
        underlays.set_underlays(self, by_kind[Kind.UNDERLAY])
        host_addresses.move_to_host_ports(self, by_kind[Kind.HOST_PORT])
        self._set_routes()
        self.done(len(by_kind[Kind.NAMESPACE]))

    def _set_namespaces(self, changes: Sequence[Change]) -> None:
        new = []
        for change in changes:
            name = str(change.key)
            if change.desired.external:
                self._join_external_namespace(change)
            elif self.host.is_foreign(name):
                self.fail(change, _describe_namespace_conflict(name))
            elif name in self.host.channels:
                self._update_namespace(change)
            else:
                new.append(change)
        if new:
            run_in_thread(lambda: self._make_namespaces(new))
        for change in self.not_failed(changes):
            self._wanted_routes[str(change.key)] = (change, change.desired.routes)

    def _update_namespace(self, change: Change) -> None:
        name = str(change.key)
        channel = self.host.channels[name]
        batch = Batch()
        batch.add(change, _loopback_request(change.desired))
        self.send(name, batch)
        if channel.owner == change.owner:
            return
        try:
            kernel.replace_mark(name, self.host.mark(change.owner, channel.identity))
        except OSError as error:
            self.fail(change, refused(change, error))
        else:
            channel.owner = change.owner

    def _join_external_namespace(self, change: Change) -> None:
        """Make the driver follow another program's namespace, even while it has no interface of the node.

        The node and its links are retried at different times, so a link must find the namespace open.
        """
        name = str(change.key)
        if name not in self.host.channels:
            run_in_thread(partial(self._open_external_namespace, change))
        if self.has_failed(change):
            return
        channel = self.host.channels[name]
        if channel.owner is not None:
            self.fail(change, NOT_EXTERNAL.format(name))
            return
        channel.external = change.owner
        self.host.contents[name] = read_contents(channel, name, self.host.contents[ROOT])
        self.touched.add(name)

    def _open_external_namespace(self, change: Change) -> None:
        """Open the namespace of another program. Call this method in a separate thread."""
        name = str(change.key)
        try:
            with ExitStack() as always, ExitStack() as on_failure:
                descriptor = open_namespace(name)
                always.callback(os.close, descriptor)
                channel = enter_external(self.host, name, descriptor)
                on_failure.callback(channel.close)
                channel.nsid = self._assign_nsid(descriptor)
                on_failure.pop_all()
        except ApplyError as error:
            self.fail(change, error.message)
        except OSError as error:
            self.fail(change, refused(change, error))
        else:
            self.host.channels[name] = channel

    def _make_namespaces(self, changes: Sequence[Change]) -> None:
        """Create the requested network namespaces.

        Call this method in a separate thread, because setns(2) moves the calling thread into each namespace.
        """
        with closing(NewNamespaces(len(changes))) as new:
            for change in changes:
                name = str(change.key)
                self.touched.add(name)
                try:
                    self.host.channels[name] = self._adopt(new.take(), name, change.desired)
                except FileExistsError:
                    self.fail(change, _describe_namespace_conflict(name))
                except OSError as error:
                    self.fail(change, refused(change, error))

    def _adopt(self, descriptor: int, name: str, spec: NamespaceSpec) -> Channel:
        """Enter a new network namespace, tag it as managed by vswitchctl, and give it a name.

        Return a netlink connection to the namespace. The connection does not receive events yet, because the
        driver's own setup would cause needless events. Raises OSError.
        """
        with ExitStack() as always, ExitStack() as on_failure:
            always.callback(os.close, descriptor)
            os.setns(descriptor, os.CLONE_NEWNET)
            channel = on_failure.enter_context(closing(Channel(0)))
            (error,) = channel.run([_loopback_request(spec)])
            if error is not None:
                raise error
            channel.nsid = self._assign_nsid(descriptor)
            channel.identity = kernel.identity(descriptor)
            channel.owner = spec.owner
            kernel.name_namespace(name, self.host.mark(spec.owner, channel.identity))
            on_failure.pop_all()
        return channel

    def _assign_nsid(self, descriptor: int) -> int | None:
        """Assign an ID (nsid) to a namespace, and return the ID. The ID is valid in the root namespace."""
        root = self.host.channels[ROOT]
        (error,) = root.run([message.new_nsid(descriptor)])
        if error is not None and error.errno != errno.EEXIST:
            raise error
        return parse_nsid(root.ask(message.get_nsid(descriptor)))

    def _place(self, bridges: Sequence[Change], veths: Sequence[Change]) -> Placement:
        placement = plan_placement(self.host, bridges, veths)
        reused = {end for pair in placement.pairs.values() for end in pair}
        for unmarked in self.unfinished():
            # A crash may have left half-configured devices. Delete them unless they can be reused.
            if unmarked not in reused:
                placement.doomed.setdefault(unmarked, None)
        for change, reason in placement.refused:
            self.fail(change, reason)
        return placement

    def _set_linux_bridges(self, changes: Sequence[Change]) -> None:
        creations = Batch()
        batch = Batch()
        for change in self.not_failed(changes):
            if id(change) not in self._placement.bridges:
                creations.add(change, message.new_bridge(str(change.key), change.desired.mtu))
        self.send(ROOT, creations, describe_creation_error)
        self._protect({str(change.key): HostFilter.ALL for change in self.not_failed(changes)})
        for change in self.not_failed(changes):
            spec: LinuxBridgeSpec = change.desired
            name = str(change.key)
            batch.add(change, message.disable_link_local(name), NO_IPV6_ERRNOS)
            batch.add(change, message.disable_stp_and_snooping(name))
            if not spec.learning:
                batch.add(change, message.disable_learning(name))
            batch.add(change, message.set_link(name, alias=spec.owner.alias, mtu=spec.mtu, up=True, group=0))
        self.send(ROOT, batch)
        self._record_ready_bridges(changes)
        self.done(len(changes))

    def _record_ready_bridges(self, changes: Sequence[Change]) -> None:
        """Remember which Linux bridges are ready, so that veth interfaces can be attached to them later.

        A bridge is not ready if it could not be created or updated.
        """
        links = self.host.contents[ROOT].links.values()
        existing = {link.name for link in links if link.kind == "bridge"}
        requested = {str(change.key) for change in changes}
        succeeded = {str(change.key) for change in self.not_failed(changes)}
        self._ready_bridges = (existing - requested) | succeeded

    def _set_veths(self, changes: Sequence[Change]) -> None:
        ready = [change for change in self.not_failed(changes) if self._check_namespaces_and_bridges(change)]
        self._create_pairs([change for change in ready if id(change) not in self._placement.pairs])
        self._protect(dict(self._end_filters(ready)))
        batches = defaultdict[str, Batch](Batch)
        for change in self.not_failed(ready):
            for end in _ends(change):
                self._set_end(change, end, batches[end.namespace])
        # Configure the root namespace first, so that veth peers have a carrier as soon as they come up.
        for namespace in sorted(batches):
            self.send(namespace, batches[namespace])
        for change in self.not_failed(ready):
            for end in _ends(change):
                self._set_checksum(change, end)
        self.done(len(changes))

    def _end_filters(self, changes: Sequence[Change]) -> Iterator[tuple[str, IngressFilter]]:
        """Yield each host-side veth interface that needs a tc ingress filter, together with the filter.

        The filters keep tenant traffic away from the host's IP stack. An interface needs no filter once it
        has joined the Open vSwitch kernel datapath.
        """
        root = self.host.contents[ROOT]
        for change in self.not_failed(changes):
            if is_host_port(change.owner):
                continue
            reused = self._placement.pairs.get(id(change), ())
            ports = {
                end.link.name for end in reused if end.namespace == ROOT and is_kernel_port(root, end.link)
            }
            for end in _ends(change):
                if end.is_exit:
                    continue
                if end.is_host_side:
                    yield end.name, OwnAddresses(own_addresses_program(end.addresses))
                elif end.namespace == ROOT and end.name not in ports:
                    yield end.name, HostFilter.LINK_LOCAL if end.master else HostFilter.ALL

    def _protect(self, filters: Mapping[str, IngressFilter]) -> None:
        """Install the tc ingress filters that protect the host's IP stack, before new devices come up."""
        by_index = {}
        for name, kind in filters.items():
            with suppress(OSError):  # Skip a missing device. A later step reports the error.
                by_index[self.host.channels[ROOT].index(name)] = kind
        self.filters.prepare(by_index)

    def _check_namespaces_and_bridges(self, change: Change) -> bool:
        """Check that the namespaces and Linux bridges of a veth pair exist, and record a failure if not.

        The namespaces must be managed by vswitchctl.
        """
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
            if end.master is not None and end.master not in self._ready_bridges:
                self.fail(
                    change,
                    (
                        f"Linux bridge '{end.master}' of device '{end.name}' does not exist or is not "
                        "managed by vswitchctl"
                    ),
                )
                return False
        return True

    def _create_pairs(self, changes: Sequence[Change]) -> None:
        descriptors: dict[str, int] = {}
        batches = defaultdict[str, Batch](Batch)
        try:
            for change in changes:
                first, second = _ends(change)
                try:
                    descriptor = _open_peer_namespace(first, second, descriptors, self.host.channels)
                except OSError as error:
                    self.fail(change, f"cannot open namespace '{second.namespace}': {error.strerror}")
                    continue
                peer = message.VethPeer(second.name, second.mtu, _initial_mac(second), descriptor)
                request = message.new_veth(first.name, first.mtu, _initial_mac(first), peer)
                batches[first.namespace].add(change, request)
                self.touched.add(second.namespace)
            for namespace, batch in batches.items():
                self.send(namespace, batch, describe_creation_error)
        finally:
            for descriptor in descriptors.values():
                os.close(descriptor)

    def _set_end(self, change: Change, end: VethEnd, batch: Batch) -> None:
        before = self._former_settings(change, end)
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
        if before is not None and before.master and master is None:
            master = 0  # The ifindex 0 detaches the interface from its former bridge.
        if end.namespace == ROOT and not end.addresses:
            batch.add(change, message.disable_link_local(end.name), NO_IPV6_ERRNOS)
        self._shaper.shape(change, index, before, end, batch)
        if end.state == "held" or (before is not None and before.state == "held"):
            # A controller can set its port up again, and must not see a link until that is repaired.
            batch.add(change, message.set_dormant(end.name, end.state == "held"))
        attributes = message.set_link(
            end.name,
            alias=change.desired.owner.alias,
            up=_must_be_up(end, before),
            # Set the MTU and MAC address only on a reused interface. A new interface already has them.
            mtu=end.mtu if before is not None else None,
            mac=end.mac if before is not None else None,
            master=master,
            group=_interface_group(end),
        )
        batch.add(change, attributes)
        self._configured_ends.add((end.namespace, end.name))
        current_addresses = before.addresses if before is not None else frozenset[str]()
        set_addresses(change, index, end.addresses, current_addresses, batch)

    def _former_settings(self, change: Change, end: VethEnd) -> VethEnd | None:
        """Return the settings that a veth interface had before this update, or None if it is new."""
        reused = self._placement.pairs.get(id(change))
        if reused is None:
            return None
        located = reused[0] if end == change.desired.a else reused[1]
        return self.host.contents[end.namespace].end(end.namespace, located.link)

    def _set_checksum(self, change: Change, end: VethEnd) -> None:
        reused = self._placement.pairs.get(id(change))
        if reused is None and end.tx_checksum:
            return  # A new veth interface already has the offload turned on.
        try:
            ethtool.set_tx_checksum(self.host.channels[end.namespace].fileno(), end.name, end.tx_checksum)
        except OSError as error:
            self.fail(
                change, f"cannot set the transmit checksum offload of device '{end.name}': {error.strerror}"
            )

    def _replace_tuns(self, changes: Sequence[Change]) -> None:
        """Delete each TUN device that cannot be updated in place. A later step creates it again."""
        to_delete: dict[LocatedLink, Change | None] = {}
        for change in changes:
            if change.observed is not None and tuns.must_recreate(change.observed, change.desired):
                link = self.host.link(str(change.key), change.observed.name)
                if link is not None and link.marked == change.observed.owner:
                    to_delete[LocatedLink(str(change.key), link)] = change
        self.delete(to_delete)

    def _set_routes(self) -> None:
        """Add and delete routes in the namespaces.

        This step must run after the devices are configured. A route needs an address in its gateway's subnet,
        and the kernel deletes a route together with its device.
        """
        for namespace in self.touched - {ROOT} - self._wanted_routes.keys():
            if namespace in self.host.contents and self.host.contents[namespace].routes:
                self._restore_routes(namespace, self.host.contents[namespace])
        for namespace, (change, wanted) in self._wanted_routes.items():
            current_routes = (
                self._read_routes(namespace) if wanted or namespace in self.host.contents else frozenset()
            )
            is_external = change.desired.external
            batch = Batch()
            for spec in sorted(current_routes - wanted, key=_route_order, reverse=True):
                batch.add(change, message.route(spec, add=False), {errno.ESRCH}, _describe_route(spec))
            # A route without a next hop (an on-link route) is used to reach a gateway outside the subnet.
            # If an on-link route is configured, overwrite any manually added routes that conflict.
            has_on_link_route = any(not spec.via for spec in wanted)
            devices = self._read_ifindexes(namespace) if has_on_link_route and wanted - current_routes else {}
            # Take over a route that a person or a DHCP client has added with the same next hop.
            existing = set[RouteSpec]()
            if wanted - current_routes and namespace in self.host.contents:
                existing = read_routes_with_our_metric(self.host.channels[namespace])
            for spec in sorted(wanted - current_routes, key=_route_order):
                if spec.to == "::/0":
                    # Delete the default routes that the devices have learned from router advertisements.
                    # Adding a default route fails with EEXIST if an advertised route has the same metric.
                    for device in self._read_ifindexes(namespace).values():
                        batch.add(
                            change,
                            message.delete_advertised_default_route(device),
                            {errno.ESRCH},
                            _describe_route(spec),
                        )
                request = message.route(
                    spec,
                    add=True,
                    device=devices.get(spec.device, 0),
                    replace=(has_on_link_route or spec in existing) and not is_external,
                )
                batch.add(change, request, part=_describe_route(spec))
            self.send(namespace, batch, _describe_route_error)

    def _restore_routes(self, namespace: str, before: Contents) -> None:
        """Restore the routes that the kernel deleted when an interface was recreated."""
        lost = sorted(before.routes - self._read_routes(namespace), key=str)
        # Ignore errors. If a route is still missing, the driver notices when it next reads the routes.
        self.host.channels[namespace].run([message.route(spec, add=True) for spec in lost])

    def _read_ifindexes(self, namespace: str) -> dict[str, int]:
        """Read the ifindexes of a namespace's devices, by name. Another program's devices are left out."""
        links = map(parse_link, self.host.channels[namespace].dump(rtnl.RTM_GETLINK))
        return {link.name: link.index for link in links if self._may_use(namespace, link.name)}

    def _may_use(self, namespace: str, device: str) -> bool:
        if self.host.channels[namespace].external is None or (namespace, device) in self._configured_ends:
            return True
        cached = self.host.link(namespace, device)
        return cached is not None and cached.owner is not None

    def _read_routes(self, namespace: str) -> frozenset[RouteSpec]:
        channel = self.host.channels[namespace]
        devices = None if channel.external is None else self._read_ifindexes(namespace).values()
        routes = (parse_route(body, devices) for body in channel.dump(rtnl.RTM_GETROUTE))
        return frozenset(spec for spec in routes if spec is not None)


def _ends(change: Change) -> tuple[VethEnd, VethEnd]:
    spec: VethSpec = change.desired
    return spec.a, spec.b


def _interface_group(end: VethEnd) -> int:
    if end.is_exit:
        return message.EXIT
    if end.is_host_side:
        return message.HOST_SIDE
    return message.STATE_GROUPS.get(end.state, 0)


def _must_be_up(end: VethEnd, before: VethEnd | None) -> bool | None:
    """Return None for a device that keeps the state which a controller has given it."""
    if before is not None and before.state == end.state == "any":
        return None
    return end.state != "held"


def _initial_mac(end: VethEnd) -> str | None:
    """Return the MAC address of a new veth device, or None to let the kernel choose it.

    A Linux bridge without an address of its own takes the lowest address of its ports
    (br_stp_recalculate_bridge_id in net/bridge/br_stp_if.c). A new port therefore gets a high address, so
    that the host keeps its address on a bridge such as br0.
    """
    return f"fe:ff:{os.urandom(4).hex(':')}" if end.master and end.mac is None else end.mac


def _loopback_request(spec: NamespaceSpec) -> bytes:
    """Bring up the loopback device. Its alias shows people the owner of the namespace."""
    return message.set_link("", index=message.LO_INDEX, alias=spec.owner.alias, up=True)


def _open_peer_namespace(
    home: VethEnd, end: VethEnd, opened: dict[str, int], channels: Mapping[str, Channel]
) -> int | None:
    """Return a file descriptor for the network namespace of the veth interface `end`.

    Return None if `end` is in the same namespace as its peer, `home`. Open descriptors are cached in
    `opened`. Raise OSError if the namespace has been replaced since it was checked.
    """
    if end.namespace == home.namespace:
        return None
    if end.namespace not in opened:
        opened[end.namespace] = open_namespace(end.namespace)
    if kernel.identity(opened[end.namespace]) != channels[end.namespace].identity:
        raise OSError(errno.ESTALE, "it has just been replaced")
    return opened[end.namespace]


def _describe_namespace_conflict(name: str) -> str:
    return (
        f"namespace '{name}' already exists and is not managed by vswitchctl; rename the node or delete the "
        "namespace"
    )


def _describe_route_error(change: Change, error: OSError, route: str) -> str:
    if error.errno != errno.EEXIST:
        return refused(change, error, route)
    return (
        f"namespace '{change.name}' has its own route to the destination of the node's {route}; "
        "delete that route, or remove the node's route, for example with 'default_route: false'"
    )


def _route_order(spec: RouteSpec) -> tuple[bool, str]:
    """Return a sort key that puts on-link routes before routes that use a gateway."""
    return bool(spec.via), str(spec)


def _describe_route(spec: RouteSpec) -> str:
    next_hop = f"via {spec.via}" if spec.via else f"dev {spec.device}"
    return f"route {spec.to} {next_hop}"


def _describe_long_alias(change: Change) -> str:
    alias = change.owner.alias
    return (
        f"cannot mark {change.kind} '{change.name}' as managed by vswitchctl: the device alias would be "
        f"{len(alias.encode())} bytes long, and the limit is {MAX_ALIAS_BYTES} "
        "bytes; shorten the names of the "
        "topology and of its nodes"
    )
