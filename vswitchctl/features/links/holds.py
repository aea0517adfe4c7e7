"""Hold a link down for a rehearsal, and release it."""

from __future__ import annotations

import time
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.errors import Conflict, NotFound, Unreachable, UserError
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.document.links import link_key
from vswitchctl.model.document.nodes import has_own_namespace
from vswitchctl.model.document.placement import daemons
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Bridge, Topology
from vswitchctl.model.views.links import LinkHoldView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.graph.failed_tunnels import held_links
from vswitchctl.topology.graph.paths import Hop, wires
from vswitchctl.topology.graph.splits import networks_split_at, networks_split_by_hold
from vswitchctl.topology.queries.bridge_links import device_links, linked_bridges
from vswitchctl.topology.similar_names import list_some, suggest_name

APPLY_TIMEOUT: Final = scaled(30.0)


class LinkHolds:
    """The thread-safe service behind `link down` and `link up`."""

    def __init__(self, store: Database, loop: LoopHandle, peers: Peers) -> None:
        self._store = store
        self._loop = loop
        self._peers = peers

    def report(self, stored: Stored, a: str, b: str, number: int) -> LinkHoldView:
        """Say whether a link is held, and which networks its hold splits. Raises NotFound."""
        link = find_link(stored.topology, a, b, number)
        is_held = link in held_links(stored.failed)
        find_splits = networks_split_at if is_held else networks_split_by_hold
        has_paths = link not in device_links(stored.topology)
        return LinkHoldView(
            topology=stored.topology.name,
            name="--".join(link),
            held=is_held,
            splits=tuple(find_splits(stored.topology, stored.failed, link)) if has_paths else (),
        )

    def hold(self, stored: Stored, a: str, b: str, number: int, *, allow_split: bool) -> LinkHoldView:
        """Hold a link down, and wait until this host avoids it."""
        view = self.report(stored, a, b, number)
        if view.splits and not view.held and not allow_split:
            raise Conflict(
                f"holding link {view.name} down would split these networks: {list_some(view.splits)}",
                "to cut their traffic nevertheless, add the parameter allow_split=true",
            )
        host_of = daemons(stored.topology)
        bridges = [end for end in (a, b) if type(stored.topology.nodes.get(end)) is Bridge]
        hosts = [host_of[bridge] or stored.home or self._loop.host for bridge in bridges]
        request = PeerRequest(f"/api/v1/links/{view.topology}/{a}/{b}/hold", (("number", str(number)),))
        for host in set(hosts) - {self._loop.host}:
            self._require_support(host, request)
        link = find_link(stored.topology, a, b, number)
        self._store.hold_link(view.topology, link, hosts[0])
        self._wait_for_flows(stored, link, is_held=True)
        return view.model_copy(update={"held": True})

    def release(self, stored: Stored, a: str, b: str, number: int) -> None:
        """End the hold of a link, and wait until this host no longer drops its frames."""
        link = find_link(stored.topology, a, b, number)
        self._store.release_link(stored.topology.name, link)
        self._wait_for_flows(stored, link, is_held=False)

    def _require_support(self, host: str, request: PeerRequest) -> None:
        """Raise an error unless the daemon at one end of the link runs, and would drop the link's frames."""
        try:
            self._peers.ask(host, request)
        except NotFound as error:
            raise Conflict(
                f"host {host} cannot hold the link down, because it lacks the link or has an older release",
                f"wait until host {host} is in sync, or upgrade it",
            ) from error

    def _wait_for_flows(self, stored: Stored, link: Hop, *, is_held: bool) -> None:
        if not stored.concerns(self._loop.host):
            return
        deadline = time.monotonic() + APPLY_TIMEOUT
        snapshot = self._loop.snapshot()
        while time.monotonic() < deadline and not self._loop.stopping:
            trees = snapshot.last_pass.desired.trees.get(stored.topology.name)
            if trees is not None and (link in held_links(trees.failed)) == is_held:
                return
            snapshot = self._loop.wait(snapshot, deadline - time.monotonic())
        raise Unreachable(
            f"the change is stored, but host {self._loop.host} has not applied it yet",
            "to find the reason, run: vswitchctl status",
        )


def find_link(topology: Topology, a: str, b: str, number: int) -> Hop:
    """Return the `link_key` of a link that can be held down. Raises NotFound and UserError."""
    for end in (a, b):
        _require_holdable_node(topology, split_end(end).node)
    if b in linked_bridges(topology, a):
        numbers = sorted(wires(topology).link_numbers(a, b))
        link = link_key(a, b, number)
    else:
        numbers = [1]
        link = _find_device_link(topology, a, b)
    if number not in numbers:
        raise NotFound(
            f"no link between '{a}' and '{b}' has the number {number}",
            f"choose one of these numbers: {', '.join(map(str, numbers))}",
        )
    return link


def _require_holdable_node(topology: Topology, name: str) -> None:
    names = [
        other for other, node in topology.nodes.items() if type(node) is Bridge or has_own_namespace(node)
    ]
    if name not in topology.nodes:
        raise NotFound(
            f"topology '{topology.name}' has no bridge or namespace named '{name}'",
            suggest_name(name, names, "the names are"),
        )
    if name not in names:
        raise NotFound(
            f"the links of '{name}' cannot be held down, because its kind is '{topology.nodes[name].kind}'",
            "name two Open vSwitch bridges, or such a bridge and a namespace",
        )


def _find_device_link(topology: Topology, a: str, b: str) -> Hop:
    """Find a link whose ends are given in any order. A namespace may stand for its interface."""

    def is_named(end: str, name: str) -> bool:
        return name in (end, split_end(end).node)

    peers = linked_bridges(topology, a)
    found = []
    for link in topology.links:
        for end, peer in link.ways:
            if is_named(end, a):
                peers.add(peer)
                if is_named(peer, b):
                    found.append(link_key(end, peer))
    if not found:
        raise NotFound(
            f"no link or tunnel joins '{a}' and '{b}'", suggest_name(b, sorted(peers), f"'{a}' is linked to")
        )
    if len(found) > 1:
        interfaces = sorted(end for link in found for end in link if split_end(end).interface)
        raise UserError(f"several links join '{a}' and '{b}'", f"name an interface: {list_some(interfaces)}")
    if found[0] not in device_links(topology):
        raise NotFound(
            f"link {'--'.join(found[0])} cannot be held down, because it has VLANs or ends at no bridge",
            "to rehearse its failure, remove it from the topology",
        )
    return found[0]
