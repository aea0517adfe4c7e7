"""Conntrack entries of a migrating guest's interface, for the destination host."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable
from uuid import uuid4

from pydantic import ValidationError

from vswitchctl.cluster.api_errors import error_of
from vswitchctl.cluster.peers import Peers
from vswitchctl.drivers.conntrack.select import Leaving, TransferredConnections, select_transferable
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.errors import NotFound, Unreachable
from vswitchctl.model.state.hosts import Question
from vswitchctl.model.state.intent import Intent
from vswitchctl.plurals import counted
from vswitchctl.reconcile.handle import LoopHandle

LEAVING = "/api/v1/connections/leaving"

MAX_READINGS = 64
"""Maximum number of readings kept for differences, one an interface; without its own, one is sent whole."""


def connection_table(loop: LoopHandle, appctl: Unixctl) -> Conntrack | None:
    """This host's conntrack table; None where it has no bridge."""
    last = loop.snapshot().last_pass
    for name, spec in sorted(last.desired.ovs.bridges.items()):
        if name in last.desired.flows and not spec.far:
            return Conntrack(spec.datapath_type, name, loop.openflow, appctl)
    return None


def request_connections(
    peers: Peers, host: str, topology: str, interface: str, since: str
) -> tuple[Leaving, TransferredConnections]:
    """The reply of another host's `ConnectionSender`, and the connections in it.

    Raises Unreachable, NotFound.
    """
    query = ("topology", topology), ("interface", interface), ("since", since)
    answer = peers.open(host, Question(LEAVING, query))
    try:
        content = answer.read()
        if answer.is_error:
            raise error_of(answer)
        reading = Leaving.model_validate_json(content)
        return reading, select_transferable(reading.lines, reading.gone)
    except ValidationError as error:
        raise _strange(host, f"{counted(error.error_count(), 'validation error')}") from error
    except ValueError as error:
        raise _strange(host, str(error)) from error
    finally:
        answer.close()


def _strange(host: str, reason: str) -> Unreachable:
    return Unreachable(
        f"host '{host}' sent connections in a format that this host cannot read: {reason}",
        "install the same version of vswitchctl on both hosts",
    )


class ConnectionSender:
    """Thread-safe. Replies with all entries, or with the changes since a reading."""

    def __init__(self, read: Callable[[], Intent], loop: LoopHandle, appctl: Unixctl) -> None:
        self._read = read
        self._loop = loop
        self._appctl = appctl
        self._lock = threading.Lock()
        self._readings: OrderedDict[str, frozenset[str]] = OrderedDict()

    def leaving(self, topology: str, interface: str, since: str) -> Leaving:
        """Conntrack entries of an interface with ACLs, for its migration to another host.

        since: a reading, '' for all of them. Raises NotFound, Unreachable.
        """
        stored, table = self._read().get(topology), connection_table(self._loop, self._appctl)
        if stored is None or interface not in stored.zones or table is None:
            raise NotFound(
                f"interface '{topology}/{interface}' is not on this host or has no ACLs",
                "to list the tracked connections and their interfaces, run: vswitchctl conns",
            )
        lines = table.read(stored.zones[interface])
        reading = uuid4().hex
        with self._lock:
            former = self._readings.pop(since, None)
            self._readings[reading] = lines
            while len(self._readings) > MAX_READINGS:
                self._readings.popitem(last=False)
        if former is None:
            return Leaving(reading=reading, lines=tuple(lines))
        return Leaving(reading=reading, since=since, lines=tuple(lines - former), gone=tuple(former - lines))
