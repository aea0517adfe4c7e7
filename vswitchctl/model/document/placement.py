"""Placement of a topology's nodes on hosts, and its tunnel endpoints (VTEP). Pure.

A remote switch, of a machine without a daemon, is a place like a host: what is linked to it is there, tunnels
lead to it, and its devices and conntrack zones are its own. Only, the daemon of a host manages it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from vswitchctl.memo import Latest
from vswitchctl.model.topology import Bridge, Link, Node, Overlay, Spanning, Topology, split_end

HOME = ""
"""The one host of a topology that names none: the one where it was first applied."""


class RemoteSwitch(NamedTuple):
    """A switch of a machine without a daemon. manager: the host with the daemon that manages it, '' for none.

    address: its tunnel endpoint, '' for none. sessions: bridge -> where that takes OpenFlow sessions.
    """

    manager: str
    ovsdb: str
    address: str
    sessions: Mapping[str, str]


def remote_switches(topology: Topology) -> Mapping[str, RemoteSwitch]:
    """By the names that `placement` has for them: 'ssl:198.51.100.7:6640'."""
    switches: dict[str, RemoteSwitch] = {}
    for name, node in topology.nodes.items():
        if type(node) is Bridge and node.switch is not None:  # `isinstance` is slow for others
            switch = switches.get(node.switch)
            sessions = {**(switch.sessions if switch else {}), name: node.openflow or ""}
            manager, address = node.host or _only_host(topology) or "", node.address or ""
            switches[node.switch] = RemoteSwitch(manager, node.ovsdb or "", address, sessions)
    return switches


def is_switch(place: str) -> bool:
    """Whether a place is a remote switch: hosts' names have no colon."""
    return ":" in place


def _only_host(topology: Topology) -> str | None:
    return next(iter(topology.hosts)) if len(topology.hosts) == 1 else None


def placement(topology: Topology) -> Mapping[str, str]:
    """Node -> host or remote switch, HOME for all where the topology names no hosts.

    A node that names none is on the host of the bridge that it is linked to, directly or by Linux bridges. An
    overlay is on no host, nor is what leads to no bridge with one: neither is in the mapping.
    """
    if not topology.hosts:
        return dict.fromkeys(topology.nodes, HOME)
    return _LAST_PLACEMENT(topology)


def layout_parts(topology: Topology) -> tuple[object, ...]:
    """All that `placement` reads: the same objects after a change of policy. For `memo.Latest`."""
    return topology.nodes, topology.links, topology.hosts


def _on_hosts(topology: Topology) -> Mapping[str, str]:
    only = _only_host(topology)
    own = {name: _own_place(node, only) for name, node in topology.nodes.items()}
    known_hosts = {name: place for name, place in own.items() if place is not None}
    neighbours = defaultdict[str, list[str]](list)
    for link in topology.links:
        a, b = (split_end(end)[0] for end in link.ends)
        neighbours[a].append(b)
        neighbours[b].append(a)
    # A bridge says itself where it is: what it is linked to may be on another host.
    walk = list(known_hosts)
    for bridge in walk:
        for name in neighbours[bridge]:
            node = topology.nodes.get(name)
            if name not in known_hosts and node is not None and not isinstance(node, Bridge | Spanning):
                known_hosts[name] = known_hosts[bridge]
                walk.append(name)
    if only is not None:
        kinds = topology.nodes.items()
        known_hosts |= {
            name: only for name, node in kinds if name not in known_hosts and not isinstance(node, Spanning)
        }
    return known_hosts


_LAST_PLACEMENT: Final = Latest(_on_hosts, layout_parts)
"""One compile asks a dozen times."""


def daemons(topology: Topology) -> Mapping[str, str]:
    """Node -> the host with the daemon that makes it, as `placement`."""
    switches = remote_switches(topology)
    return {
        node: switches[place].manager if is_switch(place) else place
        for node, place in placement(topology).items()
    }


def _own_place(node: Node, only: str | None) -> str | None:
    """The place that a node names. only: the host of bridges that name none, where there is one host."""
    if isinstance(node, Bridge):
        return node.switch or node.host or only
    return None if isinstance(node, Spanning) else node.host


def tunnel_addresses(topology: Topology) -> Mapping[str, str]:
    """Host or remote switch -> its tunnel endpoint (VTEP), of all that have such an address."""
    addresses = {
        name: host.address.partition("/")[0] for name, host in topology.hosts.items() if host.address
    }
    return addresses | {
        name: switch.address for name, switch in remote_switches(topology).items() if switch.address
    }


def is_here(place: str | None, host: str, home: str) -> bool:
    """Whether a host named by `placement` is this one.

    home: where a topology is that names no hosts, '' for anywhere.
    """
    return place is not None and (place or home or host) == host


def local_part(topology: Topology, host: str, home: str) -> Topology:
    """The topology with only those nodes, and links between them, that are on this host."""
    if not topology.hosts and is_here(HOME, host, home):
        return topology
    nodes = {
        name: topology.nodes[name] for name, at in placement(topology).items() if is_here(at, host, home)
    }
    links = tuple(link for link in topology.links if all(split_end(end)[0] in nodes for end in link.ends))
    return topology.model_copy(update={"nodes": nodes, "links": links})


UDP_PORTS = {"vxlan": 4789, "geneve": 6081}
"""IANA: RFC 7348 section 5, RFC 8926 section 3.3."""


class TunnelEnd(NamedTuple):
    """An end of a tunnel, or of a mesh of them.

    link: its index in the topology. mesh: the overlay, '' for none.
    """

    bridge: str
    kind: str
    port: int
    link: int
    mesh: str


def tunnel_ends(topology: Topology) -> Iterator[TunnelEnd]:
    """Every bridge at the end of a tunnel: one of a link between hosts, or of an overlay it is linked to."""
    if not topology.hosts:
        return
    places = placement(topology)
    for number, link in enumerate(topology.links):
        kind = tunnel_kind(topology, link, places)
        for end, other in link.ways if kind else ():
            mesh = topology.nodes.get(other)
            if isinstance(mesh, Overlay):
                yield TunnelEnd(end, kind, mesh.port or UDP_PORTS[kind], number, other)
            elif isinstance(topology.nodes.get(end), Bridge):
                yield TunnelEnd(end, kind, link.port or UDP_PORTS[kind], number, "")


def tunnel_kind(topology: Topology, link: Link, places: Mapping[str, str]) -> str:
    """'vxlan' or 'geneve' of a link to an overlay, or between bridges of two hosts; '' of any other."""
    nodes = [topology.nodes.get(end) for end in link.ends]
    for node in nodes:
        if isinstance(node, Overlay):
            return node.encapsulation
    if not all(isinstance(node, Bridge) for node in nodes) or len({places.get(e) for e in link.ends}) == 1:
        return ""
    return link.kind if link.kind in UDP_PORTS else "vxlan"
