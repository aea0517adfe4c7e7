"""Read and write the QoS and Queue rows that implement bandwidth guarantees and rate limits.

Each port with queues has its own QoS row of type linux-htb. Each bridge also has one QoS row of type
linux-noop, which its other Linux network devices share. See "QoS TABLE" in ovs-vswitchd.conf.db(5).

On the bridge of a user's controller, each port instead has a linux-noop row that is lent to that controller.
Ryu's OVSDB client turns a port's present row into one with queues, which must affect no other port.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from vswitchctl.model.state.queue import Guarantee, QueuesSpec
from vswitchctl.model.state.resources import OWNER_KEY, OvsPortSpec, Owner, parse_owner

NOOP_QOS_TYPE: Final = "linux-noop"
"""This QoS type makes Open vSwitch leave the tc settings of a port's device unchanged.

Without this type, Open vSwitch deletes the device's qdisc when it opens the port.
"""

HTB_QOS_TYPE: Final = "linux-htb"
"""A port with queues has this QoS type. Queue N becomes class 1:N+1 of tc-htb(8)."""

NO_QOS: Final = "no qos"
"""The text that is reported if a port's required QoS row is missing."""

MAX_RATE = "max-rate"
MIN_RATE = "min-rate"

LENT_KEY: Final = "vswitchctl-lent"
"""This key in external_ids marks a QoS row that a user's controller may change."""


def row_owner(row: Any) -> Owner | None:
    """Return the topology object that a row belongs to, such as a VM interface.

    The object is named in the row's external_ids. Return None if vswitchctl does not manage the row.
    """
    return parse_owner(row.external_ids.get(OWNER_KEY, ""))


def optional_value(values: list[Any]) -> Any:
    """Return the value of an optional column, or None if the column is empty."""
    return values[0] if values else None


def qos_config(queues: QueuesSpec) -> dict[str, str]:
    """Return the QoS.other_config that sets a port's maximum rate. Without one, Open vSwitch guesses."""
    return {MAX_RATE: str(queues.rate)} if queues.rate else {}


def queue_config(guarantee: Guarantee) -> dict[str, str]:
    """Return the Queue.other_config that sets a queue's guaranteed minimum rate.

    No maximum rate is set, so the queue may use all spare bandwidth up to the port's rate.
    """
    return {MIN_RATE: str(guarantee.rate)}


def parse_queues(row: Any, owner: Owner) -> QueuesSpec | None:
    """Parse the queue settings of a managed port from its QoS and Queue rows.

    Return None if the port has no queues, or if the rows are not in the form that vswitchctl writes.
    """
    qos = optional_value(row.qos)
    if qos is None or row_owner(qos) != owner or qos.type != HTB_QOS_TYPE:
        return None
    try:
        rate = int(qos.other_config.get(MAX_RATE, "0"))
        guarantees = []
        for number, queue in sorted(qos.queues.items()):
            queue_owner = row_owner(queue)
            if queue_owner is not None:
                guarantees.append(Guarantee(number, int(queue.other_config[MIN_RATE]), queue_owner))
        spec = QueuesSpec(rate, tuple(guarantees))
    except KeyError, ValueError:
        return None
    return spec if _matches_spec(qos, spec) else None


def _matches_spec(qos: Any, spec: QueuesSpec) -> bool:
    """Return whether the QoS row and its Queue rows match `spec` exactly."""
    return (
        qos.other_config == qos_config(spec)
        and len(qos.queues) == len(spec.guaranteed)
        and all(qos.queues[queue.number].other_config == queue_config(queue) for queue in spec.guaranteed)
    )


def qos_drift(row: Any, interface: Any, owner: Owner) -> Iterator[str]:
    """Yield a message for each wrong QoS setting of a port. Ignore QoS rows of other programs."""
    qos = optional_value(row.qos)
    if interface.type:  # Internal, patch and tunnel ports have a type, and need no QoS.
        if qos is not None and row_owner(qos) is not None:
            yield "qos set"
    elif qos is None:
        yield NO_QOS
    # There is nothing to check if the QoS row belongs or is lent to another program, or has type linux-noop.
    elif row_owner(qos) is None or LENT_KEY in qos.external_ids or qos.type == NOOP_QOS_TYPE:
        return
    elif row_owner(qos) != owner:
        yield f"qos:type={qos.type}"
    elif parse_queues(row, owner) is None:
        yield "queues altered"


def holds_queues(row: Any) -> bool:
    """Return whether a managed port may have traffic control (tc) queues in the kernel.

    To delete the queues, clear the port's `qos` column. Deleting the port or setting the QoS type linux-noop
    leaves the queues active (netdev_linux_set_qos).
    """
    qos = optional_value(row.qos)
    if row_owner(row) is None or row.interfaces[0].type:
        return False
    return qos is None or (row_owner(qos) is not None and qos.type != NOOP_QOS_TYPE)


class QosWriter:
    """Writes QoS and Queue rows into a transaction."""

    def __init__(self, transaction: Any, tables: Any, marked: Mapping[Owner, Any]) -> None:
        """Initialize the writer. The argument `marked` holds the QoS rows that vswitchctl created earlier."""
        self._transaction = transaction
        self._tables = tables
        self._marked = dict(marked)

    def set_qos(self, row: Any, bridge: Any, spec: OvsPortSpec) -> None:
        """Set a port's `qos` column, unless another program has already set it.

        Ports with queues use the QoS type linux-htb. Internal, patch and tunnel ports have no QoS. All other
        ports use linux-noop.
        """
        qos = optional_value(row.qos)
        owner = row_owner(bridge)
        if (qos is not None and row_owner(qos) is None) or owner is None:
            return
        if spec.type:
            row.qos = []
        elif spec.number:  # Only the ports of a user's controller have a requested number.
            row.qos = [self._ensure_lent_row(owner, row.name)]
        elif spec.queues is None:
            row.qos = [self._ensure_qos_row(owner, NOOP_QOS_TYPE)]
        else:
            row.qos = [self._ensure_htb_row(spec.owner, spec.queues)]

    def _ensure_qos_row(self, owner: Owner, kind: str) -> Any:
        if owner not in self._marked:
            new_row = self._marked[owner] = self._transaction.insert(self._tables["QoS"])
            new_row.type = kind
            new_row.external_ids = {OWNER_KEY: owner.text}
            new_row.other_config = {}
            new_row.queues = {}
        marked_row = self._marked[owner]
        if marked_row.type != kind:
            marked_row.type = kind
        return marked_row

    def _ensure_lent_row(self, bridge: Owner, port: str) -> Any:
        """Return a port's lent QoS row as the controller has left it, or create that row."""
        owner = bridge.part(port)
        if owner not in self._marked:
            new_row = self._ensure_qos_row(owner, NOOP_QOS_TYPE)
            new_row.external_ids = {OWNER_KEY: owner.text, LENT_KEY: "true"}
        return self._marked[owner]

    def _ensure_htb_row(self, owner: Owner, spec: QueuesSpec) -> Any:
        """Create or update a port's linux-htb QoS row and its queues, and return the QoS row.

        Only differences are written, so changing one rate updates only one row.
        """
        qos = self._ensure_qos_row(owner, HTB_QOS_TYPE)
        if qos.other_config != qos_config(spec):
            qos.other_config = qos_config(spec)
        former_queues = dict(qos.queues)
        # Each reused row is popped, so only the unwanted rows remain in `former_queues`.
        queues = {
            queue.number: self._ensure_queue_row(former_queues.pop(queue.number, None), queue)
            for queue in spec.guaranteed
        }
        if former_queues or len(queues) != len(qos.queues):
            qos.queues = queues
        _delete_managed_queues(former_queues.values())
        return qos

    def _ensure_queue_row(self, row: Any, wanted: Guarantee) -> Any:
        if row is None or row_owner(row) is None:
            row = self._transaction.insert(self._tables["Queue"])
            row.external_ids = {}
            row.other_config = {}
        if row_owner(row) != wanted.owner:
            row.external_ids = {**row.external_ids, OWNER_KEY: wanted.owner.text}
        if row.other_config != queue_config(wanted):
            row.other_config = queue_config(wanted)
        return row

    def sweep(self, bridges: Collection[Any], ports: Collection[Any]) -> None:
        """Delete vswitchctl's unused QoS rows, because OVSDB does not garbage-collect them."""
        # A bridge's shared linux-noop row stays for as long as the bridge exists.
        candidates = self._marked.keys() - {row_owner(row) for row in bridges}
        if not candidates:
            return
        used = {qos.uuid for port in ports for qos in port.qos}
        for owner in candidates:
            row = self._marked[owner]
            if row.uuid not in used:
                queues = list(row.queues.values())
                row.delete()
                _delete_managed_queues(queues)


def _delete_managed_queues(queues: Collection[Any]) -> None:
    for queue in queues:
        if row_owner(queue) is not None:
            queue.delete()
