"""Remote switches, on machines without a daemon: each has its own loop; results join this host's.

So a slow or failing switch delays no other. Its loop treats it as a host with a kernel that cannot be
queried.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

from vswitchctl.memo import same
from vswitchctl.model.document.placement import RemoteSwitch, remote_switches
from vswitchctl.model.state.changes import Change, Failure
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.host_protection import DeviceProtection, ForeignDevices, Repair
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import NetlinkState, ObservedNetlink, OvsBridgeSpec, Owner
from vswitchctl.model.topology import Bridge, Topology
from vswitchctl.reconcile.loop import Loop
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges, Watcher
from vswitchctl.reconcile.protocol import Progress
from vswitchctl.reconcile.remote.known import KnownSwitches, Parts
from vswitchctl.reconcile.remote.merged_passes import both, confined, united, united_ovs
from vswitchctl.time_scale import scaled

LOG = logging.getLogger(__name__)

REST = 60.0
"""Seconds until a loop that a defect has ended restarts: what a switch sends must not end the daemon."""

STOP_SECONDS = scaled(5.0)
"""Timeout for a pass under way to end; after that its thread is left to itself."""


class NoKernel:
    """Stand-in for the kernel of another machine: it has nothing of ours, and reports nothing."""

    def read(self) -> ObservedNetlink:
        return _NOTHING

    def qdiscs(self) -> Mapping[str, str]:
        return {}

    def speeds(self, names: Collection[str]) -> Mapping[str, int]:
        return {}

    def ingress_filtered(self) -> frozenset[str]:
        return frozenset()

    def repair_filters(self, foreign: ForeignDevices) -> Repair:
        return Repair()

    def read_protections(self, foreign: ForeignDevices) -> tuple[DeviceProtection, ...]:
        return ()

    def uses(self, names: Collection[str]) -> Mapping[str, DeviceUse]:
        return {}

    def apply(self, changes: Iterable[Change], progress: Progress | None = None) -> list[Failure]:
        return [
            Failure(
                change,
                "cannot create network devices on a remote switch, because it runs no vswitchctl daemon",
            )
            for change in changes
        ]


_NOTHING = ObservedNetlink(NetlinkState(), {}, {}, {})


@dataclass(frozen=True, slots=True)
class Unreported:
    """Topologies without status reports: the results of a switch are reported by its host's loop."""

    read: Callable[[], Intent]

    def applied(self) -> Mapping[str, tuple[int, str, str]]:
        return {}

    def report(self, topology: str, generation: int, status: str, reason: str) -> None:
        """The host's loop reports."""

    def report_removed(self, there: Collection[str], failed: Mapping[str, str]) -> None:
        """As `report`."""

    def report_tunnels(self, failed: frozenset[tuple[str, str, str]]) -> None:
        """As `report`."""


class Connections(Protocol):
    """The drivers of one switch, and their loop."""

    @property
    def loop(self) -> Loop: ...

    def reach(self, switch: RemoteSwitch) -> None:
        """Use these bridges and addresses from now on."""

    def close(self) -> None:
        """Close all connections. May block for some seconds."""


Connect = Callable[[str, RemoteSwitch, Parts], Connections]
"""From a place, what is known of it, and the topologies with ownership marks there. Never blocks."""


@dataclass(slots=True)
class _Remote:
    """A managed switch.

    parts: topologies that have a part there. of: see `Parts`.
    since: topology -> number of passes begun when its part last changed; their results are outdated.
    """

    connections: Connections
    switch: RemoteSwitch
    thread: threading.Thread
    of: Parts
    parts: dict[str, Stored] = field(default_factory=dict)
    since: dict[str, int] = field(default_factory=dict)

    @property
    def loop(self) -> Loop:
        return self.connections.loop

    @property
    def declared(self) -> dict[str, OvsBridgeSpec]:
        """Its bridges, as far as the topology file describes them."""
        return {
            name: OvsBridgeSpec(
                Owner(topology, f"nodes/{name}"), node.datapath, listens=self.switch.sessions[name]
            )
            for topology, stored in self.parts.items()
            for name, node in stored.topology.nodes.items()
            if isinstance(node, Bridge) and name in self.switch.sessions
        }

    def end(self) -> None:
        """Stop the loop; its thread ends with the pass under way."""
        self.loop.stop()
        self.connections.close()
        self.thread.join(STOP_SECONDS)


class RemoteSwitches(Watcher):
    """The switches that this host's daemon manages. `follow` and `join` belong to the host's loop.

    on_change is called, by a switch's thread, when there is something new to join.
    """

    def __init__(self, host: str, connect: Connect, leftovers: KnownSwitches) -> None:
        self.on_change: Callable[[], None] = lambda: None
        self._host = host
        self._connect = connect
        self._leftovers = leftovers
        self._left = dict(leftovers.read())
        self._remotes: dict[str, _Remote] = {}
        self._lock = threading.Lock()
        self._pass_changes: list[PassChanges] = []
        self._known: dict[str, tuple[Stored, Mapping[str, RemoteSwitch]]] = {}
        self._closing = threading.Event()

    # -- for the host's loop -------------------------------------------------------------------------------

    def follow(self, intent: Intent) -> None:
        """Run a loop for each switch of the intent that this host manages, and each that has leftovers."""
        wanted = self._wanted(intent)
        for place, (switch, of) in self._left.items():
            self._begin(place, switch, of)
        self._left = {}
        for place, (switch, parts) in wanted.items():
            remote = self._remotes.get(place) or self._begin(place, switch, {})
            if remote.switch != switch:
                remote.switch = switch
                remote.connections.reach(switch)
            self._turn(place, remote, parts)
        for place in [place for place in self._remotes if place not in wanted]:
            self._turn(place, self._remotes[place], {})
            if not self._remotes[place].of:
                threading.Thread(target=self._remotes.pop(place).end, name=f"close-{place}").start()
        for remote in self._each():
            if remote.thread.ident is None:
                remote.thread.start()

    def join(self, done: Pass, pass_changes: PassChanges) -> Pass:
        """Merge a pass of the host with the results of its switches since the last one."""
        if not self._remotes:
            return done
        with self._lock:
            news, self._pass_changes = self._pass_changes, []
        for one in news:
            pass_changes.changes += one.changes
            pass_changes.flows += one.flows
            pass_changes.meters += one.meters
            for bridge, count in one.flow_mods.items():
                pass_changes.sent(bridge, count)
        outcomes, passes, gone = dict(done.outcomes), [], False
        for place, remote in self._remotes.items():
            last = remote.loop.snapshot().last_pass
            passes.append(confined(last, remote.declared))
            for name in list(remote.of):
                found = _outcome(place, remote, name, last)
                outcomes[name] = both(outcomes.get(name), found)
                if found.gone and found.verified:
                    del remote.of[name], remote.since[name]
                    gone = True
        if gone:
            self._remember()
        if pass_changes.found is not None:
            pass_changes.found = united_ovs(pass_changes.found, passes)
        return replace(
            done,
            outcomes=outcomes,
            desired=united(done.desired, passes),
            ovs=None if done.ovs is None else united_ovs(done.ovs, passes),
            changes=sum(len(one.changes) + sum(one.flow_mods.values()) for one in news),
        )

    def close(self) -> None:
        """End every loop. What is on the switches stays."""
        self._closing.set()
        for remote in self._each():
            remote.loop.stop()
        for remote in self._each():
            remote.end()

    # -- from any thread -----------------------------------------------------------------------------------

    def at(self, bridge: str) -> Loop | None:
        """The loop of the switch that has this bridge; None where none has."""
        return next((one.loop for one in self._each() if bridge in one.switch.sessions), None)

    def loops(self) -> list[Loop]:
        """Return the reconcile loops of all remote switches."""
        return [remote.loop for remote in self._each()]

    @contextmanager
    def reached(self, place: str, switch: RemoteSwitch) -> Iterator[Loop]:
        """Yield the loop of a switch for queries; one that no topology names yet is connected for as long."""
        remote = self._remotes.get(place)
        if remote is not None:
            yield remote.loop
            return
        connections = self._connect(place, switch, {})
        try:
            yield connections.loop
        finally:
            threading.Thread(target=connections.close, name=f"close-{place}", daemon=True).start()

    def _each(self) -> list[_Remote]:
        return list(self._remotes.values())

    # -- inside --------------------------------------------------------------------------------------------

    def _wanted(self, intent: Intent) -> dict[str, tuple[RemoteSwitch, dict[str, Stored]]]:
        """Place -> its switch with the bridges of all topologies, and those topologies."""
        self._known = {name: self._look(name, stored) for name, stored in intent.items()}
        found: dict[str, tuple[RemoteSwitch, dict[str, Stored]]] = {}
        for name, (stored, switches) in self._known.items():
            for place, switch in switches.items():
                if switch.manager == self._host:
                    before, parts = found.get(place, (switch, {}))
                    sessions = {**before.sessions, **switch.sessions}
                    found[place] = switch._replace(sessions=sessions), {**parts, name: stored}
        return found

    def _look(self, name: str, stored: Stored) -> tuple[Stored, Mapping[str, RemoteSwitch]]:
        known = self._known.get(name)
        if known is not None and same(_places(known[0].topology), _places(stored.topology)):
            return stored, known[1]
        return stored, remote_switches(stored.topology)

    def _begin(self, place: str, switch: RemoteSwitch, of: Parts) -> _Remote:
        """Connect a switch. Its thread starts later, once its part of the intent is known."""
        connections = self._connect(place, switch, of)
        connections.loop.watch(self)
        run, name = partial(self._run, place, connections.loop), f"reconcile-{place}"
        thread = threading.Thread(target=run, name=name, daemon=True)
        remote = self._remotes[place] = _Remote(connections, switch, thread, of, since=dict.fromkeys(of, 0))
        return remote

    def _turn(self, place: str, remote: _Remote, parts: Mapping[str, Stored]) -> None:
        """Wake the switch's loop where its part of the intent has changed."""
        names = remote.parts.keys() | parts.keys()
        changed = [name for name in names if remote.parts.get(name) is not parts.get(name)]
        if not changed:
            return
        remote.since |= dict.fromkeys(changed, remote.loop.begun())
        remote.parts = dict(parts)
        known = dict(remote.of)
        remote.of |= {name: _bridges(place, parts[name].topology) for name in changed if name in parts}
        if known != remote.of:
            self._remember()
        remote.loop.mark()

    def _remember(self) -> None:
        """Store leftovers before any change on a switch."""
        self._leftovers.write({place: (one.switch, one.of) for place, one in self._remotes.items() if one.of})

    def _run(self, place: str, loop: Loop) -> None:
        """Run a switch's loop, and restart it after a defect, which delays only that switch's changes."""
        while True:
            try:
                loop.run()
                return
            except Exception as error:
                LOG.critical(
                    "a defect in vswitchctl stopped the reconcile loop of switch %s", place, exc_info=True
                )
                loop.give_up(f"internal error in vswitchctl: {type(error).__name__}: {error}")
            if self._closing.wait(REST):
                return

    # -- called by the loops, in their threads --------------------------------------------------------------

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Queue the changes to be joined to the host's pass."""
        if pass_changes.changes or pass_changes.flows or pass_changes.meters or pass_changes.flow_mods:
            with self._lock:
                self._pass_changes.append(pass_changes)
        self.on_change()

    def hangs(self) -> None:
        """Wake the host's loop, which reports the status of the switch."""
        self.on_change()


def _bridges(place: str, topology: Topology) -> frozenset[Owner]:
    sessions = remote_switches(topology)[place].sessions
    return frozenset(Owner(topology.name, f"nodes/{bridge}") for bridge in sessions)


def _outcome(place: str, remote: _Remote, name: str, last: Pass) -> Outcome:
    """The outcome of a topology at a switch. gone: it has no part there any more."""
    stored, bridges = remote.parts.get(name), remote.of[name]
    generation = 0 if stored is None else stored.generation
    if last.number <= remote.since[name] and remote.loop.snapshot().hang is None:
        waiting = dict.fromkeys(bridges, f"the daemon has not checked switch {place} yet")
        return Outcome(generation, verified=False, failures={}, pending=waiting)
    if last.stale:
        failures = dict.fromkeys(bridges, last.stale)
        return Outcome(generation, verified=False, failures=failures, pending={}, gone=stored is None)
    # Reports of a switch on topologies that have nothing there are ignored.
    return last.outcomes.get(name) or Outcome(generation, verified=True, failures={}, pending={}, gone=True)


def _places(topology: Topology) -> tuple[object, ...]:
    """All that `remote_switches` reads."""
    return topology.nodes, topology.hosts
