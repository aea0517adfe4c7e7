"""Transfer the conntrack entries of a migrating VM to the destination host."""

import threading
from collections import OrderedDict
from collections.abc import Callable
from uuid import uuid4

import httpx
from pydantic import ValidationError

from vswitchctl.cluster.daemons.api_errors import error_from_response
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.drivers.conntrack.select import Leaving, TransferredConnections, select_transferable
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import NotFound, Unreachable
from vswitchctl.model.state.holders import Holder
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Intent, Stored, zone_entity
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.plurals import counted
from vswitchctl.topology.queries.number_holders import holder_of

TRANSFER_PATH = "/api/v1/connections/leaving"

MAX_READINGS = 64
"""The maximum number of conntrack snapshots that a host caches for migrating VMs.

A snapshot lets the host send only the entries that have changed since the last transfer.
"""


def connection_table(loop: LoopHandle, appctl: Unixctl) -> Conntrack | None:
    """Return the conntrack table of this host, or None if the host has no bridge."""
    last = loop.snapshot().last_pass
    for name, spec in sorted(last.desired.ovs.bridges.items()):
        if name in last.desired.flows and not spec.far:
            return Conntrack(spec.datapath_type, name, loop.openflow, appctl)
    return None


def request_connections(
    peers: Peers, host: str, holder: Holder, since: str
) -> tuple[Leaving, TransferredConnections]:
    """Request the conntrack entries of an interface or a NAT router from another host.

    Return the reply and the connections parsed from the reply. Raise Unreachable if the host sends no usable
    reply, and NotFound if the host does not track the interface.
    """
    topology = holder.owner.topology
    user = holder.interface or holder.owner.entity
    query = ("topology", topology), ("interface", user), ("since", since), ("holder", holder.identity)
    response = peers.open(host, PeerRequest(TRANSFER_PATH, query))
    try:
        content = response.read()
        if response.is_error:
            raise error_from_response(response)
        reading = Leaving.model_validate_json(content)
        return reading, select_transferable(reading.lines, reading.gone)
    except httpx.TransportError as error:
        raise Unreachable(f"host '{host}' did not finish sending its connections") from error
    except ValidationError as error:
        raise _unreadable_reply_error(host, f"{counted(error.error_count(), 'validation error')}") from error
    except ValueError as error:
        raise _unreadable_reply_error(host, str(error)) from error
    finally:
        response.close()


def _unreadable_reply_error(host: str, reason: str) -> Unreachable:
    return Unreachable(
        f"host '{host}' sent connections in a format that this host cannot read: {reason}",
        "install the same version of vswitchctl on both hosts",
    )


class ConnectionSender:
    """Sends the conntrack entries of migrating VMs to their new hosts. The class is thread-safe."""

    def __init__(self, read: Callable[[], Intent], loop: LoopHandle, appctl: Unixctl) -> None:
        self._read = read
        self._loop = loop
        self._appctl = appctl
        self._lock = threading.Lock()
        self._readings: OrderedDict[tuple[str, int | None], frozenset[str]] = OrderedDict()
        """The entries of each reply, by its ID and the process ID of ovs-vswitchd."""

    def leaving(self, topology: str, interface: str, since: str, identity: str = "") -> Leaving:
        """Return the conntrack entries of an interface that is migrating to another host.

        To get only the changes, set `since` to the ID of an earlier reply. `identity` names the holder that
        the other host expects, because either host may lag behind. Raise NotFound or Unreachable on failure.
        """
        stored = self._read().get(topology)
        table = connection_table(self._loop, self._appctl)
        if stored is None or table is None or not self._holds_zone(stored, interface, identity):
            raise NotFound(
                f"interface '{topology}/{interface}' is not on this host or has no ACLs",
                "to list the tracked connections and their interfaces, run: vswitchctl conns",
            )
        # The userspace datapath forgets its connections when it restarts, although they have not ended.
        # If they were reported as gone, a standby host would delete the only remaining copies.
        switch_before = self._appctl.process_id()
        lines = table.read(stored.zones[interface])
        switch_after = self._appctl.process_id()
        reading = uuid4().hex
        with self._lock:
            previous_lines = self._readings.pop((since, switch_after), None)
            self._readings[reading, switch_before] = lines
            while len(self._readings) > MAX_READINGS:
                self._readings.popitem(last=False)
        if previous_lines is None:
            return Leaving(reading=reading, lines=tuple(lines))
        return Leaving(
            reading=reading,
            since=since,
            lines=tuple(lines - previous_lines),
            gone=tuple(previous_lines - lines),
        )

    def _holds_zone(self, stored: Stored, user: str, identity: str) -> bool:
        """Check whether the expected holder owns the connections in an interface's or router's zone."""
        if user not in stored.zones:
            return False
        holder = holder_of(stored.topology, zone_entity(user))
        installed = self._loop.snapshot().holders
        is_foreign = installed.has_foreign_connections(stored.zones[user], holder)
        return identity in ("", holder.identity) and not is_foreign
