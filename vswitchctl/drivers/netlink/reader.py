"""Read links, addresses and routes of each namespace, and assemble the observed state of the host."""

import errno
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pyroute2.netlink import rtnl

from vswitchctl.drivers import ethtool
from vswitchctl.drivers.netlink import kernel
from vswitchctl.drivers.netlink.bridge_guard import PLUGGED
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.inner_marks import without_false_tag
from vswitchctl.drivers.netlink.message import RT_SCOPE_UNIVERSE, get_link
from vswitchctl.drivers.netlink.namespace_cache import Contents
from vswitchctl.drivers.netlink.parse import (
    TAP,
    Address,
    Link,
    marked_addresses,
    parse_address,
    parse_link,
    parse_route,
    parse_tap_mark,
)
from vswitchctl.drivers.netlink.shaping import read_shapings
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.resources import (
    ROOT,
    ROUTE_PROTOCOL,
    Device,
    HostPortSpec,
    LinuxBridgeSpec,
    NamespaceSpec,
    NetlinkState,
    ObservedNetlink,
    Owner,
    TapSpec,
    TunSpec,
    VethEnd,
    VethSpec,
    parse_owner,
)
from vswitchctl.runtime.differences import look_up_each, replaced_keys
from vswitchctl.runtime.memo import function_cache


def read_contents(channel: Channel, namespace: str, root: Contents | None) -> Contents:
    """Read the devices of a network namespace, with the addresses and routes relevant to vswitchctl.

    The tags in a named namespace are checked against `root`, which is None for the root namespace itself.
    """
    is_root = root is None
    links = [parse_link(body) for body in channel.dump(rtnl.RTM_GETLINK)]
    if root is not None:
        links = [without_false_tag(link, namespace, channel, root) for link in links]
    by_index = {link.index: link for link in links}
    our_veths = [link for link in by_index.values() if link.kind == "veth" and link.owner is not None]
    has_tun = not is_root and any(link.tun and link.marked for link in by_index.values())
    needs_addresses = is_root or has_tun or bool(our_veths)
    address_dump = channel.dump(rtnl.RTM_GETADDR) if needs_addresses else []
    global_addresses = _host_addresses(address_dump, our_veths) if is_root else []
    # vswitchctl recognizes the IP addresses that it added by the attribute IFA_PROTO.
    # Linux before 5.18 lacks IFA_PROTO, so vswitchctl treats all of the host's addresses as unmanaged there.
    own_addresses = _by_index(address for address in global_addresses if address.protocol == ROUTE_PROTOCOL)
    # Skip the host's routing table, which may be huge, unless vswitchctl added an address to the host.
    skips_routes = is_root and not own_addresses
    route_dump = [] if skips_routes else channel.dump(rtnl.RTM_GETROUTE)
    # Another program can give its own routes our protocol number, so there the device must be ours too.
    is_foreign = not is_root and channel.owner is None
    route_devices = {link.index for link in our_veths} if is_foreign else None
    routes = (parse_route(body, route_devices) for body in route_dump)
    return Contents(
        links={link.name: link for link in by_index.values()},
        addresses=_by_index(marked_addresses(address_dump)),
        routes=frozenset(route for route in routes if route is not None),
        unchecksummed=frozenset(link.index for link in our_veths if not _tx_checksum(channel, link)),
        shapings=read_shapings(channel, our_veths),
        nsid=channel.nsid,
        by_index=by_index,
        forwarding=has_tun and _is_forwarding(namespace),
        global_addresses=_by_index(global_addresses),
        added_addresses=own_addresses,
        root=is_root,
        owner=channel.owner,
        external=channel.external,
    )


def _host_addresses(address_dump: Iterable[bytes], our_veths: Iterable[Link]) -> list[Address]:
    """Return the global addresses of the root namespace, except those of `host-port` nodes and exits."""
    host_sides = {link.index for link in our_veths if link.is_host_side}
    return [
        address
        for address in map(parse_address, address_dump)
        if address.scope == RT_SCOPE_UNIVERSE and address.index not in host_sides
    ]


def _by_index(addresses: Iterable[Address]) -> dict[int, frozenset[str]]:
    by_index: dict[int, set[str]] = defaultdict(set)
    for address in addresses:
        by_index[address.index].add(address.text)
    return {index: frozenset(texts) for index, texts in by_index.items()}


def read_links(channel: Channel, before: Contents, indexes: Iterable[int]) -> Contents | None:
    """Read the given devices of the root namespace from the kernel, and return an updated copy of the cache.

    This shortcut works only for the devices that a VM needs: TAP devices, and veth devices without addresses
    and therefore without routes. For any other device it returns None, and the caller must reload the whole
    namespace.
    """
    by_index = dict(before.by_index)
    unchecksummed = set(before.unchecksummed)
    shapings = dict(before.shapings)
    our_veths = []
    for index in indexes:
        cached = by_index.pop(index, None)
        link = _read_link(channel, index)
        for device in (cached, link):
            if device is None or (device.kind == TAP and device.tun is None):
                continue  # A TAP device affects nothing else in the cache.
            has_addresses = device.is_host_side or index in before.global_addresses
            if device.kind != "veth" or has_addresses:
                return None
        unchecksummed.discard(index)
        shapings.pop(index, None)
        if link is not None:
            by_index[index] = link
            if link.owner is not None:
                our_veths.append(link)
    unchecksummed.update(link.index for link in our_veths if not _tx_checksum(channel, link))
    shapings |= read_shapings(channel, our_veths)
    links = {link.name: link for link in by_index.values()}
    return replace(
        before, by_index=by_index, links=links, unchecksummed=frozenset(unchecksummed), shapings=shapings
    )


def _read_link(channel: Channel, index: int) -> Link | None:
    """Read one device from the kernel. Return None if the device no longer exists. Raises ApplyError."""
    try:
        return parse_link(channel.ask(get_link(index)))
    except OSError as error:
        if error.errno == errno.ENODEV:
            return None
        raise ApplyError(f"cannot read a network device from the kernel: {error.strerror}") from error


def _tx_checksum(channel: Channel, link: Link) -> bool:
    try:
        return ethtool.tx_checksum(channel.fileno(), link.name)
    except OSError:  # The device was just deleted. The driver will receive an event for the deletion.
        return True


def _is_forwarding(namespace: str) -> bool:
    try:
        return run_in_namespace(namespace, kernel.forwards)
    except OSError:  # The namespace was just deleted. The driver will receive an event for the deletion.
        return False


@dataclass(frozen=True, slots=True)
class LocatedLink:
    """Pairs a network device with the name of its namespace."""

    namespace: str
    link: Link


def ends_by_owner(
    contents: Mapping[str, Contents], owners: Container[Owner | None] | None = None
) -> dict[str, list[LocatedLink]]:
    """Group vswitchctl's veth interfaces by the topology object that they belong to, such as a link.

    Each group is sorted by namespace and interface name. `owners` restricts the result to these objects.
    """
    by_owner: dict[str, list[LocatedLink]] = defaultdict(list)
    for namespace, namespace_contents in contents.items():
        for link in namespace_contents.links.values():
            if (owners is None or link.owner in owners) and link.kind == "veth" and link.owner is not None:
                by_owner[link.owner.text].append(LocatedLink(namespace, link))
    for ends in by_owner.values():
        ends.sort(key=lambda end: (end.namespace, end.link.name))
    return by_owner


def are_peers(a: LocatedLink, b: LocatedLink, contents: Mapping[str, Contents]) -> bool:
    """Return whether two devices are the two interfaces of the same veth pair."""
    if a.link.kind != "veth" or b.link.kind != "veth":
        return False
    if (a.link.peer, b.link.peer) != (b.link.index, a.link.index):
        return False
    if a.namespace == b.namespace:
        return a.link.peer_nsid is None and b.link.peer_nsid is None
    if a.namespace == ROOT:
        return a.link.peer_nsid == contents[b.namespace].nsid
    if b.namespace == ROOT:
        return b.link.peer_nsid == contents[a.namespace].nsid
    return a.link.peer_nsid is not None and b.link.peer_nsid is not None


def _unmarked_peers(ends: Sequence[LocatedLink], contents: Mapping[str, Contents]) -> Iterator[LocatedLink]:
    """Yield the peers of the given veth interfaces if the peers have lost their ownership tag.

    Only peers in the root namespace are considered.
    """
    for end in ends:
        link = contents[ROOT].by_index.get(end.link.peer)
        if link is not None and link.owner is None and are_peers(LocatedLink(ROOT, link), end, contents):
            yield LocatedLink(ROOT, link)


@dataclass(frozen=True, slots=True)
class VethPairs:
    """Holds the veth pairs that vswitchctl manages.

    - `whole` has the intact pairs, keyed by topology object (for example a link).
    - `broken` has the damaged pairs, keyed by topology object.
    - `unmarked_ends` maps each veth interface that has lost its ownership tag to the owner of its peer.
    """

    whole: dict[str, VethSpec]
    broken: dict[str, tuple[VethEnd, ...]]
    unmarked_ends: dict[str, Owner | None]


def find_veth_pairs(
    contents: Mapping[str, Contents], owners: Container[Owner | None] | None = None
) -> VethPairs:
    """Find the veth pairs of vswitchctl in the given namespaces, and classify them as intact or broken."""
    veth_pairs = VethPairs(whole={}, broken={}, unmarked_ends={})
    for key, ends in ends_by_owner(contents, owners).items():
        specs = tuple(contents[end.namespace].end(end.namespace, end.link) for end in ends)
        owner = ends[0].link.owner
        is_pair = len(ends) == 2 and are_peers(ends[0], ends[1], contents)
        if (
            owner is not None
            and is_pair
            and all(_is_in_its_state(end.link, spec) for end, spec in zip(ends, specs, strict=True))
        ):
            veth_pairs.whole[key] = VethSpec(owner, *specs)
        else:
            veth_pairs.broken[key] = specs
            # If only one interface of a veth pair is tagged as managed, treat both interfaces as managed.
            veth_pairs.unmarked_ends.update((end.link.name, owner) for end in _unmarked_peers(ends, contents))
    return veth_pairs


def _is_in_its_state(link: Link, end: VethEnd) -> bool:
    return end.state == "any" or link.up == (end.state == "up")


class Assembler:
    """Combines the cached network namespaces into one snapshot of the host's network state.

    If only the devices of VMs have changed, the other veth pairs are not examined again.
    """

    def __init__(self) -> None:
        self._contents: Mapping[str, Contents] = {}
        self._veth_pairs = VethPairs(whole={}, broken={}, unmarked_ends={})

    def assemble(
        self, contents: Mapping[str, Contents], names: Mapping[str, Owner | None]
    ) -> ObservedNetlink:
        """Combine the devices, addresses and routes of all namespaces into one snapshot of the host.

        `contents` holds the state of the managed namespaces. `names` lists all other entries in /run/netns,
        such as the namespaces of other programs.
        """
        self._veth_pairs = self._update_veth_pairs(contents)
        self._contents = dict(contents)
        return _assemble(contents, names, self._veth_pairs)

    def _update_veth_pairs(self, contents: Mapping[str, Contents]) -> VethPairs:
        is_only_root_changed = ROOT in self._contents and replaced_keys(self._contents, contents) <= {ROOT}
        links = contents[ROOT].links_read_since(self._contents[ROOT]) if is_only_root_changed else None
        if links is None:
            return find_veth_pairs(contents)
        before = self._veth_pairs
        if all(link.kind == TAP for link in links):
            return before
        # A broken pair also depends on devices without an owner.
        owners = {*(link.owner for link in links), *map(parse_owner, before.broken)}
        found = find_veth_pairs(contents, owners)
        whole = dict(before.whole)
        for owner in owners:
            if owner is not None:
                whole.pop(owner.text, None)
        return replace(found, whole=whole | found.whole)


def _assemble(
    contents: Mapping[str, Contents], names: Mapping[str, Owner | None], veths: VethPairs
) -> ObservedNetlink:
    root = contents[ROOT]
    state = NetlinkState(namespaces=_namespaces(contents, names), veths=veths.whole)
    bridges = [link for link in root.links.values() if link.kind == "bridge"]
    tap_links = [link for link in root.links.values() if link.kind == TAP]
    host_devices = [link for link in root.links.values() if link.owner is None and link.kind != TAP]
    for link in bridges:
        if link.owner is not None:
            state.linux_bridges[link.name] = LinuxBridgeSpec(
                link.owner, link.mtu, up=link.up, stp=link.stp, multicast_snooping=link.multicast_snooping
            )
    bridge_names = {link.index: link.name for link in bridges}
    taps = {}
    for link in tap_links:
        bridge = bridge_names.get(link.master, "")
        taps[link.name] = bridge
        spec = _tap_spec(link.alias, bridge, link.group, link.up)
        if spec is not None:
            state.taps[link.name] = spec
    state.host_ports.update(_host_ports(root, host_devices))
    for namespace, namespace_contents in contents.items():
        if namespace != ROOT:
            state.tuns.update((namespace, tun) for tun in _tuns(namespace_contents))
    return ObservedNetlink(
        owned=state,
        broken=veths.broken,
        devices={link.name: link.owner for link in root.links.values()} | veths.unmarked_ends,
        namespaces={**{name: spec.owner for name, spec in state.namespaces.items()}, **names},
        unopened=frozenset([link.name for link in root.links.values() if not link.promiscuous]),
        taps=taps,
        foreign_bridges=frozenset(link.name for link in bridges if link.owner is None),
        addressed=dict(_devices_with_addresses(root, host_devices)),
        routes=root.routes,
        settled_ports=_settled_ports(root, bridges),
    )


def _settled_ports(root: Contents, bridges: Iterable[Link]) -> frozenset[str]:
    foreign = {bridge.index: bridge for bridge in bridges if bridge.owner is None}
    ports = [link for link in root.links.values() if link.master in foreign and link.owner is not None]
    return frozenset(port.name for port in ports if port.is_settled or not foreign[port.master].up)


@function_cache(maxsize=4096)
def _tap_spec(alias: str, bridge: str, group: int, is_up: bool) -> TapSpec | None:
    """Describe a TAP device, unless it has no ownership mark."""
    mark = parse_tap_mark(alias)
    if mark is None:
        return None
    owner, former = mark
    # TAP devices for Open vSwitch must be in the interface group PLUGGED, which nftables isolates.
    # Report a TAP device as down if its interface group is wrong, so that the daemon repairs it.
    must_be_plugged = not bridge
    is_plugged = group == PLUGGED
    has_correct_group = is_plugged == must_be_plugged
    return TapSpec(owner, former=former, master=bridge, up=is_up and has_correct_group)


def _host_ports(root: Contents, host_devices: Iterable[Link]) -> Iterator[tuple[str, HostPortSpec]]:
    """Yield each NIC that the host shares with a bridge.

    Each NIC is paired with the veth interface that connects the host to that bridge.
    """
    for nic in host_devices:
        port = root.links.get(host_port(nic.name))
        if port is not None and port.kind == "veth" and port.owner is not None:
            moved = port.mac == nic.mac and not root.global_addresses.get(nic.index)
            yield nic.name, HostPortSpec(port.owner, port.name, moved)


def _devices_with_addresses(root: Contents, host_devices: Iterable[Link]) -> Iterator[tuple[str, Device]]:
    """Yield the name and settings of each device in the root namespace, including its IP addresses.

    A device without addresses is skipped if it is a TAP device or was created by vswitchctl.
    """
    empty = frozenset[str]()
    links = {link.index: link for link in host_devices}
    links |= look_up_each(root.by_index, root.global_addresses)
    peers = _peers(root, links)
    for link in links.values():
        device = Device(
            tap=link.kind == TAP,
            mac=link.mac,
            mtu=link.mtu,
            up=link.up,
            addresses=root.global_addresses.get(link.index, empty),
            given=root.added_addresses.get(link.index, empty),
            peers=frozenset(peers.get(link.index, empty)),
        )
        yield link.name, device


def _peers(root: Contents, indexes: Container[int]) -> Mapping[int, set[str]]:
    """Map the ifindex of each given device to the names of the veth peers that it is connected to.

    For example, if veth0 is a port of the Linux bridge br0, the peer of veth0 is listed under br0.
    """
    peer_names = defaultdict[int, set[str]](set)
    candidates = [link for link in root.links.values() if link.index in indexes or link.master in indexes]
    for link in candidates:
        if link.kind == "veth" and link.peer_nsid is None and link.peer in root.by_index:
            index = link.master if _bridge_of(root, link) else link.index
            peer_names[index].add(root.by_index[link.peer].name)
    return peer_names


def _tuns(inside: Contents) -> Iterator[TunSpec]:
    for link in inside.links.values():
        if link.tun is not None and link.marked is not None:
            yield TunSpec(
                link.marked,
                link.name,
                link.mtu,
                inside.addresses.get(link.index, frozenset()),
                link.tun.user,
                up=link.up,
                kept=link.tun.kept,
                forwarding=inside.forwarding,
            )


def _bridge_of(contents: Contents, link: Link) -> str:
    """Return the name of the Linux bridge to which a device is attached, or '' if there is no bridge.

    Other masters, such as the kernel datapath of Open vSwitch, are ignored.
    """
    master = contents.by_index.get(link.master)
    return master.name if master is not None and master.kind == "bridge" else ""


def _namespaces(
    contents: Mapping[str, Contents], names: Mapping[str, Owner | None]
) -> dict[str, NamespaceSpec]:
    specs = {
        name: NamespaceSpec(owner, loopback_up=False) for name, owner in names.items() if owner is not None
    }
    for name, namespace_contents in contents.items():
        owner = namespace_contents.owner
        if namespace_contents.external is not None:
            specs[name] = NamespaceSpec(namespace_contents.external, namespace_contents.routes, external=True)
        elif owner is not None:
            specs[name] = NamespaceSpec(
                owner, namespace_contents.routes, loopback_up=namespace_contents.loopback_up
            )
    return specs
