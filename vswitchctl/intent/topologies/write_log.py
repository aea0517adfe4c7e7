"""Make a user's write take effect at most once, and only with a majority of the database's members.

Each transaction appends a row to the table Write_Log, and fails if another write has taken the row's number.
This has three effects:

- Writes happen in one order, so each has seen all earlier writes, also those to other topologies.
- A client that has lost a reply reads from the log whether its transaction was stored. A transaction that is
  still on its way, for example in a server that hangs, fails as soon as any later write is stored.
- Every write changes a row. A server answers a transaction that changes nothing from its own copy, without
  asking the cluster (`ovsdb_txn_propose_commit` in ovsdb/transaction.c of Open vSwitch).
"""

from typing import Any, Final, NamedTuple
from uuid import UUID, uuid4

from vswitchctl.drivers.ovsdb.transaction import MAYBE_STORED
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.intent.connection import IntentCommand, IntentConnection
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import WRITE_LOG

LOG_LENGTH: Final = 100
"""The number of writes in the log. A client that misses more writes cannot learn the outcome of its own."""


class Outcome(NamedTuple):
    """The operations of a transaction, and the result for the caller if the database stores them."""

    operations: list[Operation]
    result: Any = None


class UserWrite:
    """A change that a user has asked for. `entities` counts its objects, and extends the timeout."""

    entities: int = 0

    def build(self, tables: Any) -> Outcome:
        """Return the transaction for the current rows, or raise an error that refuses the change.

        The method runs again after a conflict, but never after one of its transactions has been stored.
        """
        raise NotImplementedError


def write_once(connection: IntentConnection, write: UserWrite) -> Any:
    """Store a change and return its result.

    Raises the errors of `write.build` and of `IntentConnection.execute`. After Unreachable, the change may
    have been stored if the message says so. After any other error, it has not been stored.
    """
    result = connection.execute(_LoggedCommand(write))
    if isinstance(result, VswitchctlError):
        raise result
    return result


class _Attempt(NamedTuple):
    number: int
    row: UUID
    result: Any


class _LoggedCommand(IntentCommand):
    def __init__(self, write: UserWrite) -> None:
        self._write = write
        self._undecided: list[_Attempt] = []
        """The earlier attempts that may have been stored, or may still be on their way."""
        self.entities = write.entities

    def run_idl(self, txn: Any) -> None:
        log = txn.idl.tables[WRITE_LOG].rows
        for attempt in self._undecided:
            if attempt.row in log:
                self.result = attempt.result
                return
        numbers = [row.number for row in log.values()]
        oldest = min(numbers, default=0)
        number = max(numbers, default=0) + 1
        if any(attempt.number < oldest for attempt in self._undecided):
            raise Unreachable(
                f"the reply of the intent database was lost, and many other writes followed. {MAYBE_STORED}",
                "check the current state, for example with 'vswitchctl history', before you try again",
            )
        # An attempt can no longer succeed once another write has taken its number.
        self._undecided = [attempt for attempt in self._undecided if attempt.number >= number]
        try:
            operations, self.result = self._write.build(txn.idl.tables)
        except VswitchctlError as refusal:
            if not self._undecided:
                raise
            # An earlier attempt could still be stored after this refusal. Prevent that with an otherwise
            # empty transaction, which takes the attempt's number in the log.
            operations = []
            self.result = refusal
        attempt = _Attempt(number, uuid4(), self.result)
        self._undecided.append(attempt)
        for operation in (*_append_operations(attempt), *operations):
            txn.add_op(operation)


def _append_operations(attempt: _Attempt) -> list[Operation]:
    later = ["number", ">=", attempt.number]
    expired = ["number", "<=", attempt.number - LOG_LENGTH]
    is_empty = {"timeout": 0, "until": "==", "columns": ["number"], "rows": []}
    return [
        {"op": "wait", "table": WRITE_LOG, "where": [later], **is_empty},
        {"op": "insert", "table": WRITE_LOG, "uuid": str(attempt.row), "row": {"number": attempt.number}},
        {"op": "delete", "table": WRITE_LOG, "where": [expired]},
    ]
