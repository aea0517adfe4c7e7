"""Hold a link between two bridges down for a rehearsal, and release it."""

from __future__ import annotations

import time
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.errors import Conflict, NotFound, Unreachable
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.document.links import link_key
from vswitchctl.model.document.nodes import is_managed_bridge
from vswitchctl.model.document.placement import daemons
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.links import LinkHoldView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.graph.failed_tunnels import held_links
from vswitchctl.topology.graph.paths import Hop, wires
from vswitchctl.topology.graph.splits import networks_split_at, networks_split_by_hold
from vswitchctl.topology.queries.bridge_links import linked_bridges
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
        link = _find_link(stored, a, b, number)
        is_held = link in held_links(stored.failed)
        find_splits = networks_split_at if is_held else networks_split_by_hold
        return LinkHoldView(
            topology=stored.topology.name,
            name="--".join(link),
            held=is_held,
            splits=tuple(find_splits(stored.topology, stored.failed, link)),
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
        hosts = [host_of[bridge] or stored.home or self._loop.host for bridge in (a, b)]
        request = PeerRequest(f"/api/v1/links/{view.topology}/{a}/{b}/hold", (("number", str(number)),))
        for host in set(hosts) - {self._loop.host}:
            self._require_support(host, request)
        link = link_key(a, b, number)
        self._store.hold_link(view.topology, link, hosts[0])
        self._wait_for_flows(stored, link, is_held=True)
        return view.model_copy(update={"held": True})

    def release(self, stored: Stored, a: str, b: str, number: int) -> None:
        """End the hold of a link, and wait until this host no longer drops its frames."""
        link = _find_link(stored, a, b, number)
        self._store.release_link(stored.topology.name, link)
        self._wait_for_flows(stored, link, is_held=False)

    def _require_support(self, host: str, request: PeerRequest) -> None:
        """Raise an error unless the daemon at one end of the link runs, and would drop the link's frames."""
        try:
            self._peers.ask(host, request)
        except NotFound as error:
            raise Conflict(
                f"host {host} cannot hold the link down, because it lacks the link",
                f"wait until host {host} is in sync",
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


def _find_link(stored: Stored, a: str, b: str, number: int) -> Hop:
    topology = stored.topology
    for name in (a, b):
        if not is_managed_bridge(topology.nodes.get(name)):
            bridges = [bridge for bridge, node in topology.nodes.items() if is_managed_bridge(node)]
            raise NotFound(
                f"only a link between two Open vSwitch bridges without a controller can be held down, and "
                f"topology '{topology.name}' has no such bridge named '{name}'",
                suggest_name(name, bridges, "the bridges are"),
            )
    linked = linked_bridges(topology, a)
    if b not in linked:
        raise NotFound(
            f"no link or tunnel joins the bridges '{a}' and '{b}'",
            suggest_name(b, linked, f"bridge '{a}' is linked to"),
        )
    numbers = sorted(wires(topology).link_numbers(a, b))
    if number not in numbers:
        raise NotFound(
            f"no link between the bridges '{a}' and '{b}' has the number {number}",
            f"choose one of these numbers: {', '.join(map(str, numbers))}",
        )
    return link_key(a, b, number)
