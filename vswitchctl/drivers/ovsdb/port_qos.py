"""QoS and Queue rows (bandwidth guarantee, rate limit) of owned ports: ovs-vswitchd.conf.db(5), "QoS TABLE".

The port of a device has a QoS row of type linux-noop that it shares with all others of its bridge or, where
it has queues, one of its own, of type linux-htb.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from vswitchctl.model.state.queue import Guarantee, QueuesSpec
from vswitchctl.model.state.resources import OWNER_KEY, OvsPortSpec, Owner, parse_owner

KEEP_TC: Final = "linux-noop"
"""QoS.type with which Open vSwitch keeps the tc settings of a port's device. Without it, any qdisc is deleted
when it opens the port."""

SHAPED: Final = "linux-htb"
"""QoS.type of a port with queues: tc-htb(8), with class 1:N+1 for queue N."""

NO_QOS: Final = "no qos"
"""The drift of a port whose QoS was cleared."""

MAX_RATE, MIN_RATE = "max-rate", "min-rate"


def mark(row: Any) -> Owner | None:
    """The owner in a row's external_ids, None for a foreign row."""
    return parse_owner(row.external_ids.get(OWNER_KEY, ""))


def only(values: list[Any]) -> Any:
    """The value of an optional column, or None."""
    return values[0] if values else None


def qos_config(queues: QueuesSpec) -> dict[str, str]:
    """QoS.other_config: without a rate Open vSwitch uses the device's link speed."""
    return {MAX_RATE: str(queues.rate)} if queues.rate else {}


def queue_config(guarantee: Guarantee) -> dict[str, str]:
    """Queue.other_config. Without a maximum, a queue may use all spare bandwidth, up to the port's rate."""
    return {MIN_RATE: str(guarantee.rate)}


def parse_queues(row: Any, owner: Owner) -> QueuesSpec | None:
    """The queues of an owned port; None where it has none, or altered ones."""
    qos = only(row.qos)
    if qos is None or mark(qos) != owner or qos.type != SHAPED:
        return None
    try:
        spec = QueuesSpec(
            int(qos.other_config.get(MAX_RATE, "0")),
            tuple(
                Guarantee(number, int(queue.other_config[MIN_RATE]), mark_of_queue)
                for number, queue in sorted(qos.queues.items())
                if (mark_of_queue := mark(queue)) is not None
            ),
        )
    except (KeyError, ValueError):
        return None
    return spec if _is_whole(qos, spec) else None


def _is_whole(qos: Any, spec: QueuesSpec) -> bool:
    """Whether the rows hold exactly this spec."""
    return (
        qos.other_config == qos_config(spec)
        and len(qos.queues) == len(spec.guaranteed)
        and all(qos.queues[queue.number].other_config == queue_config(queue) for queue in spec.guaranteed)
    )


def qos_drift(row: Any, interface: Any, owner: Owner) -> Iterator[str]:
    """Drift in the QoS of an owned port. A foreign QoS is no drift."""
    qos = only(row.qos)
    if interface.type:
        if qos is not None and mark(qos) is not None:
            yield "qos set"
    elif qos is None:
        yield NO_QOS
    elif mark(qos) is None or qos.type == KEEP_TC:  # a bridge's, which may have the same owner as its port
        return
    elif mark(qos) != owner:
        yield f"qos:type={qos.type}"
    elif parse_queues(row, owner) is None:
        yield "queues altered"


def holds_queues(row: Any) -> bool:
    """Whether the device of an owned port may have queues that Open vSwitch set.

    Neither linux-noop (netdev_linux_set_qos) nor the removal of a port deletes them: an uplink would keep a
    rate limit that is no longer declared. Open vSwitch deletes them only from a port without a QoS.
    """
    qos = only(row.qos)
    if mark(row) is None or row.interfaces[0].type:
        return False
    return qos is None or (mark(qos) is not None and qos.type != KEEP_TC)


class QosWriter:
    """Writes QoS and Queue rows into a transaction."""

    def __init__(self, transaction: Any, tables: Any, marked: Mapping[Owner, Any]) -> None:
        """marked: owned QoS rows by their owners: a bridge or, with queues, a port."""
        self._transaction = transaction
        self._tables = tables
        self._marked = dict(marked)

    def set_qos(self, row: Any, bridge: Any, spec: OvsPortSpec) -> None:
        """Set a port's QoS: linux-htb for queues, else linux-noop for a device. A foreign QoS is kept."""
        qos, owner = only(row.qos), mark(bridge)
        if (qos is not None and mark(qos) is None) or owner is None:
            return
        if spec.type:
            row.qos = []
        elif spec.queues is None:
            row.qos = [self._row(owner, KEEP_TC)]
        else:
            row.qos = [self._shaped(spec.owner, spec.queues)]

    def _row(self, owner: Owner, kind: str) -> Any:
        if owner not in self._marked:
            new_row = self._marked[owner] = self._transaction.insert(self._tables["QoS"])
            new_row.type, new_row.external_ids = kind, {OWNER_KEY: owner.text}
            new_row.other_config, new_row.queues = {}, {}
        marked_row = self._marked[owner]
        if marked_row.type != kind:
            marked_row.type = kind
        return marked_row

    def _shaped(self, owner: Owner, spec: QueuesSpec) -> Any:
        """The QoS row with these queues. Writes only differences: a changed rate is one row."""
        qos = self._row(owner, SHAPED)
        if qos.other_config != qos_config(spec):
            qos.other_config = qos_config(spec)
        former_queues = dict(qos.queues)
        queues = {
            queue.number: self._queue(former_queues.pop(queue.number, None), queue)
            for queue in spec.guaranteed
        }
        if former_queues or len(queues) != len(qos.queues):
            qos.queues = queues
        _delete_ours(former_queues.values())
        return qos

    def _queue(self, row: Any, wanted: Guarantee) -> Any:
        if row is None or mark(row) is None:
            row = self._transaction.insert(self._tables["Queue"])
            row.external_ids, row.other_config = {}, {}
        if mark(row) != wanted.owner:
            row.external_ids = {**row.external_ids, OWNER_KEY: wanted.owner.text}
        if row.other_config != queue_config(wanted):
            row.other_config = queue_config(wanted)
        return row

    def sweep(self, bridges: Collection[Any], ports: Collection[Any]) -> None:
        """Delete QoS rows of deleted bridges, and of ports without queues.

        OVSDB does not garbage-collect this table.
        """
        idle = self._marked.keys() - {mark(row) for row in bridges}
        if not idle:
            return
        used = {qos.uuid for port in ports for qos in port.qos}
        for owner in idle:
            row = self._marked[owner]
            if row.uuid not in used:
                queues = list(row.queues.values())
                row.delete()
                _delete_ours(queues)


def _delete_ours(queues: Collection[Any]) -> None:
    for queue in queues:
        if mark(queue) is not None:
            queue.delete()
