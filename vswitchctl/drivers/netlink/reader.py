"""Read links, addresses and routes of each namespace, and assemble the observed state of the host."""

from __future__ import annotations

import errno
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pyroute2.netlink import rtnl

from vswitchctl.drivers.netlink import kernel
from vswitchctl.drivers.netlink.bridge_guard import PLUGGED
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.host import Contents
from vswitchctl.drivers.netlink.message import RT_SCOPE_UNIVERSE, get_link
from vswitchctl.drivers.netlink.parse import (
    TAP,
    Address,
    Link,
    marked_addresses,
    parse_address,
    parse_link,
    parse_route,
)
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
)


def read_contents(channel: Channel, namespace: str) -> Contents:
    """Read one namespace: links, and addresses and routes where they are needed."""
    by_index = {link.index: link for link in map(parse_link, channel.dump(rtnl.RTM_GETLINK))}
    ends = [link for link in by_index.values() if link.kind == "veth" and link.owner is not None]
    has_tun = namespace != ROOT and any(link.tun and link.marked for link in by_index.values())
    root = namespace == ROOT
    found = channel.dump(rtnl.RTM_GETADDR) if ends or has_tun or root else []
    everyones = [one for one in map(parse_address, found) if root and one.scope == RT_SCOPE_UNIVERSE]
    # Linux before 5.18 does not report the protocol, and then no address of a foreign device counts as owned.
    given = _by_index(one for one in everyones if one.protocol == ROUTE_PROTOCOL)
    # Skipped where possible: a host may have a great many.
    routes = map(parse_route, channel.dump(rtnl.RTM_GETROUTE) if given or not root else ())
    return Contents(
        links={link.name: link for link in by_index.values()},
        addresses=_by_index(marked_addresses(found)),
        routes=frozenset(route for route in routes if route is not None),
        unchecksummed=frozenset(link.index for link in ends if not _tx_checksum(channel, link)),
        nsid=channel.nsid,
        by_index=by_index,
        forwarding=has_tun and _forwards(namespace),
        everyones=_by_index(everyones),
        given=given,
        root=root,
    )


def _by_index(addresses: Iterable[Address]) -> dict[int, frozenset[str]]:
    found: dict[int, set[str]] = defaultdict(set)
    for address in addresses:
        found[address.index].add(address.text)
    return {index: frozenset(texts) for index, texts in found.items()}


def read_taps(channel: Channel, before: Contents, indexes: Iterable[int]) -> Contents | None:
    """The root namespace with these devices read again; None where one of them is or was no TAP.

    All else stays valid, since neither addresses nor peers of TAPs are read.
    """
    by_index = dict(before.by_index)
    for index in indexes:
        former, link = by_index.pop(index, None), _read_link(channel, index)
        if any(one is not None and (one.kind != TAP or one.tun) for one in (former, link)):
            return None
        if link is not None:
            by_index[index] = link
    return replace(before, by_index=by_index, links={link.name: link for link in by_index.values()})


def _read_link(channel: Channel, index: int) -> Link | None:
    """The device, None where it is gone. Raises ApplyError."""
    try:
        return parse_link(channel.ask(get_link(index)))
    except OSError as error:
        if error.errno == errno.ENODEV:
            return None
        raise ApplyError(f"cannot read a network device from the kernel: {error.strerror}") from error


def _tx_checksum(channel: Channel, link: Link) -> bool:
    try:
        return kernel.tx_checksum(channel.fileno(), link.name)
    except OSError:  # gone since it was listed, for which there is an event
        return True


def _forwards(namespace: str) -> bool:
    try:
        return run_in_namespace(namespace, kernel.forwards)
    except OSError:  # gone since it was listed, for which there is an event
        return False


@dataclass(frozen=True, slots=True)
class LinkPlace:
    """A link and its namespace."""

    namespace: str
    link: Link


def ends_by_owner(contents: Mapping[str, Contents]) -> dict[str, list[LinkPlace]]:
    """Owner's text -> the veth ends that carry its mark, by (namespace, name)."""
    found: dict[str, list[LinkPlace]] = defaultdict(list)
    for namespace, inside in contents.items():
        for link in inside.links.values():
            if link.kind == "veth" and (owner := link.owner) is not None:
                found[owner.text].append(LinkPlace(namespace, link))
    for ends in found.values():
        ends.sort(key=lambda end: (end.namespace, end.link.name))
    return found


def are_peers(a: LinkPlace, b: LinkPlace, contents: Mapping[str, Contents]) -> bool:
    """Whether two veth ends are the two of one pair."""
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


def _unmarked_peers(ends: Sequence[LinkPlace], contents: Mapping[str, Contents]) -> Iterator[LinkPlace]:
    """Devices in the root namespace without a mark that are the peer of one of these."""
    for end in ends:
        link = contents[ROOT].by_index.get(end.link.peer)
        if link is not None and link.owner is None and are_peers(LinkPlace(ROOT, link), end, contents):
            yield LinkPlace(ROOT, link)


@dataclass(frozen=True, slots=True)
class Pairs:
    """Owned veth pairs, by their owner's text. ends: devices that are owned though they have no mark."""

    whole: dict[str, VethSpec]
    broken: dict[str, tuple[VethEnd, ...]]
    ends: dict[str, Owner | None]


def pairs(contents: Mapping[str, Contents]) -> Pairs:
    """The owned veth pairs of these namespaces."""
    found = Pairs({}, {}, {})
    for key, ends in ends_by_owner(contents).items():
        specs = tuple(contents[end.namespace].end(end.namespace, end.link) for end in ends)
        owner = ends[0].link.owner
        whole = len(ends) == 2 and are_peers(ends[0], ends[1], contents)
        if owner is not None and whole and all(end.link.up for end in ends):
            found.whole[key] = VethSpec(owner, *specs)
        else:
            found.broken[key] = specs
            # The peer of an owned end is owned, though its mark is gone.
            found.ends.update((end.link.name, owner) for end in _unmarked_peers(ends, contents))
    return found


class Assembler:
    """Assembles the observed state, and reuses the veth pairs while only TAPs change."""

    def __init__(self) -> None:
        self._known: tuple[tuple[object, ...], Pairs] | None = None

    def assemble(
        self, contents: Mapping[str, Contents], names: Mapping[str, Owner | None]
    ) -> ObservedNetlink:
        """The observed state of the host from the contents of its namespaces.

        names: further names under /run/netns: None for a foreign namespace, an owner for one without a mount.
        """
        inputs = (*contents, *(inside.but_taps for inside in contents.values()))
        if self._known is None or self._known[0] != inputs:
            self._known = inputs, pairs(contents)
        return _assemble(contents, names, self._known[1])


def _assemble(
    contents: Mapping[str, Contents], names: Mapping[str, Owner | None], veths: Pairs
) -> ObservedNetlink:
    root = contents[ROOT]
    state = NetlinkState(namespaces=_namespaces(contents, names), veths=veths.whole)
    for link in root.links.values():
        if link.kind == "bridge" and (owner := link.owner) is not None:
            state.linux_bridges[link.name] = LinuxBridgeSpec(
                owner, link.mtu, up=link.up, stp=link.stp, multicast_snooping=link.multicast_snooping
            )
    taps = {link.name: _bridge_of(root, link) for link in root.links.values() if link.kind == TAP}
    for name, bridge in taps.items():
        mark = root.links[name].tap_mark
        if mark is not None:
            # The group PLUGGED isolates a TAP from Linux bridges, and has to be set where it is in none.
            apart = (root.links[name].group == PLUGGED) is not bool(bridge)
            state.taps[name] = TapSpec(*mark, master=bridge, up=root.links[name].up and apart)
    state.host_ports.update(_host_ports(root))
    for namespace, inside in contents.items():
        if namespace != ROOT:
            state.tuns.update((namespace, tun) for tun in _tuns(inside))
    return ObservedNetlink(
        owned=state,
        broken=veths.broken,
        devices={link.name: link.owner for link in root.links.values()} | veths.ends,
        namespaces={**{name: spec.owner for name, spec in state.namespaces.items()}, **names},
        unopened=frozenset(link.name for link in root.links.values() if not link.promiscuous),
        taps=taps,
        foreign_bridges=frozenset(
            link.name for link in root.links.values() if link.kind == "bridge" and link.owner is None
        ),
        addressed=dict(_addressed(root)),
        routes=root.routes,
    )


def _host_ports(root: Contents) -> Iterator[tuple[str, HostPortSpec]]:
    """Devices with a port that the host uses in their place: known by its name and mark."""
    ports = {name: link.owner for name, link in root.links.items() if link.kind == "veth" and link.owner}
    for name, link in root.links.items() if ports else ():
        owner = ports.get(host_port(name)) if link.owner is None and link.kind != TAP else None
        if owner is not None:
            port = root.links[host_port(name)]
            moved = port.mac == link.mac and not root.everyones.get(link.index)
            yield name, HostPortSpec(owner, port.name, moved)


def _addressed(root: Contents) -> Iterator[tuple[str, Device]]:
    """Foreign devices with their addresses; of TAPs, and devices of ours, only those that have one."""
    none, peers = frozenset[str](), _peers(root)
    for link in root.links.values():
        addresses = root.everyones.get(link.index, none)
        if addresses or (link.owner is None and link.kind != TAP):
            given, ends = root.given.get(link.index, none), frozenset(peers.get(link.index, none))
            yield link.name, Device(link.kind == TAP, link.mac, link.mtu, link.up, addresses, given, ends)


def _peers(root: Contents) -> Mapping[int, set[str]]:
    """See `Device.peers`, by ifindex."""
    found = defaultdict[int, set[str]](set)
    for link in root.links.values():
        if link.kind == "veth" and link.peer_nsid is None and link.peer in root.by_index:
            found[link.master if _bridge_of(root, link) else link.index].add(root.by_index[link.peer].name)
    return found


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
    """The Linux bridge that a device is a port of; Open vSwitch's kernel datapath is a master, too."""
    master = contents.by_index.get(link.master)
    return master.name if master is not None and master.kind == "bridge" else ""


def _namespaces(
    contents: Mapping[str, Contents], names: Mapping[str, Owner | None]
) -> dict[str, NamespaceSpec]:
    found = {
        name: NamespaceSpec(owner, loopback_up=False) for name, owner in names.items() if owner is not None
    }
    for name, inside in contents.items():
        if name != ROOT and (owner := inside.owner) is not None:
            found[name] = NamespaceSpec(owner, inside.routes, loopback_up=inside.loopback_up)
    return found
