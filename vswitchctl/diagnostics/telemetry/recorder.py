"""Record events of the reconcile loop, OpenFlow sessions and ports in the journal."""

import logging

from vswitchctl.diagnostics.telemetry.derive_events import OpenDrift, derive_events
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.model.state.resources import ObservedOvs, OvsBridgeSpec, OvsPortSpec, PortKey
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher

LOG = logging.getLogger(__name__)


class Recorder(Watcher):
    """Records events about reconcile passes, OpenFlow sessions and ports. Any thread may call it."""

    def __init__(self, journal: Journal) -> None:
        self.journal = journal
        self._last = Pass()
        self._drifted: OpenDrift = {}
        self._down: set[PortKey] = set()

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        self._last = after
        if self._down and after.ovs is not None:
            # Copy the set of down ports before iterating, because another thread may change the set.
            self._down -= {key for key in self._down.copy() if _port_of(after.ovs, key) is None}
        events, self._drifted = derive_events(before, after, pass_changes, self._drifted)
        for event in events:
            if event.kind is EventKind.DRIFT_FOUND:
                LOG.info("%s", event.message, extra={"topology": event.topology, "entity": event.entity})
        self.journal.record_all(events)

    def session(self, bridge: str, connected: bool) -> None:
        """Record that the OpenFlow session with a bridge was established or lost."""
        spec = self._find_bridge(bridge)
        topology, entity = ("", "") if spec is None else (spec.owner.topology, spec.owner.entity)
        kind = EventKind.SESSION_CONNECTED if connected else EventKind.SESSION_LOST
        if connected:
            message = f"the OpenFlow session with bridge {bridge} was established"
        else:
            message = f"the OpenFlow session with bridge {bridge} was lost"
        extra = {"topology": topology, "entity": entity, "bridge": bridge}
        # The start of an app restarts this session, which a controller's bridge does not need to forward.
        is_routine = connected or (spec is not None and bool(spec.controller))
        LOG.log(logging.INFO if is_routine else logging.WARNING, "%s", message, extra=extra)
        self.journal.record(NewEvent(kind, message, topology, entity, {"with": "switch", "bridge": bridge}))

    def port(self, bridge: str, port: str, up: bool) -> None:
        """Record an event if a port has gained or lost its carrier, and ignore other port changes.

        A port counts as up until it is reported as down.
        """
        ovs = self._last.ovs
        key = PortKey(bridge, port)
        spec = None if ovs is None else _port_of(ovs, key)
        was_up = key not in self._down
        if spec is None or up == was_up:
            return
        if up:
            self._down.discard(key)
        else:
            self._down.add(key)
        kind = EventKind.PORT_UP if up else EventKind.PORT_DOWN
        message = f"port {port} of bridge {bridge} is up" if up else f"port {port} of bridge {bridge} is down"
        self.journal.record(
            NewEvent(kind, message, spec.owner.topology, spec.owner.entity, {"bridge": bridge, "port": port})
        )

    def _find_bridge(self, name: str) -> OvsBridgeSpec | None:
        ovs = self._last.ovs
        spec = None if ovs is None else ovs.owned.bridges.get(name)
        return spec or self._last.desired.ovs.bridges.get(name)


def _port_of(ovs: ObservedOvs, device: PortKey) -> OvsPortSpec | None:
    """Return the managed Open vSwitch port of a device, which is the bond for a bond's member."""
    if device in ovs.owned.ports:
        return ovs.owned.ports[device]
    for bond in ovs.bonds:
        spec = ovs.owned.ports.get(bond)
        if spec is not None and bond.bridge == device.bridge and device.name in spec.devices(bond.name):
            return spec
    return None
