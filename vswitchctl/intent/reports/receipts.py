"""Send a host's first report on a generation to the daemon that wrote it, as a *receipt*.

The writer stores the receipts of all hosts in one commit (see `receipt_collector.py`). Before it stores a
change, it asks each host for a receipt over a channel (see `cluster/daemons/channels.py`).

A receipt only saves a commit, and the host stays responsible for its report. It writes the report by itself
if no writer has asked, if the channel closes, or if the report has not appeared in the database after
HOLD_SECONDS. It also writes every later report on the same generation.

A host's own write replaces its row with a new one, and a receipt names the row that it is meant for. A late
receipt therefore cannot overwrite a later report, or a row that a removal or a restore has replaced.

Any host may ask, because it may read the status anyway. Each host that has asked gets the receipt, so a host
that asks and stores nothing cannot take it from the writer.
"""

import threading
import time
from collections.abc import Callable, Sequence
from typing import Annotated, Literal, NamedTuple, Protocol
from uuid import UUID

from pydantic import BaseModel, Field

from vswitchctl.model.state.hosts import Report
from vswitchctl.runtime.time_scale import scaled

CHANNEL_NAME = "vswitchctl-receipts/1"

HOLD_SECONDS = scaled(3.0)
"""A host waits this long for the writer to store its receipt."""

MAX_REASON_LENGTH = 2500
"""The reason of a status is cut to this many characters, so that its row fits the quota in any encoding."""

MAX_REQUESTS = 1000
"""A host remembers this many unanswered requests of one writer, and drops the oldest."""

Generation = Annotated[int, Field(ge=1, lt=2**63)]
TopologyName = Annotated[str, Field(max_length=255)]


class ReceiptRequest(BaseModel, frozen=True):
    """Asks a host for its first report on `generation` or a later one."""

    topology: TopologyName
    generation: Generation


class Receipt(BaseModel, frozen=True):
    """A host's report. `row` is the row with its previous report, if it has one.

    The database must accept every valid receipt, or one host could spoil the commit for all.
    """

    topology: TopologyName
    generation: Generation
    status: Literal["in-sync", "pending", "failed"]
    reason: Annotated[str, Field(max_length=MAX_REASON_LENGTH, pattern=r"^[^\x00]*$")]
    row: UUID | None


class Writer(Protocol):
    """The way to a daemon that has asked for a receipt."""

    is_open: bool

    def send(self, line: bytes) -> None: ...


class _SentReceipt(NamedTuple):
    report: Report
    writers: Sequence[Writer]
    deadline: float


class ReceiptSender:
    """Remembers which writers have asked this host for a receipt, and which receipts they have got.

    Any thread may call `receive` and `forget`. Only the reporter's thread may call the other methods.
    """

    def __init__(self, on_lost_writer: Callable[[], None]) -> None:
        self._on_lost_writer = on_lost_writer
        self._lock = threading.Lock()
        self._requests: dict[Writer, list[ReceiptRequest]] = {}
        self._sent: dict[str, _SentReceipt] = {}

    def receive(self, channel: Writer, line: bytes) -> None:
        """Note a writer's request. Raises ValueError."""
        request = ReceiptRequest.model_validate_json(line)
        with self._lock:
            requests = self._requests.setdefault(channel, [])
            requests.append(request)
            del requests[:-MAX_REQUESTS]

    def forget(self, channel: Writer) -> None:
        with self._lock:
            self._requests.pop(channel, None)
        self._on_lost_writer()

    def hand_over(self, topology: str, report: Report, row: UUID | None, stored_generation: int) -> bool:
        """Leave a report to the writers of its generation. Return False if this host must write it.

        `row` and `stored_generation` describe this host's stored report.
        """
        writers = self._take_writers(topology, report.generation)
        sent = self._sent.pop(topology, None)
        if sent is not None and sent.report == report:
            self._sent[topology] = sent
            return True
        is_first = sent is None or sent.report.generation < report.generation
        if not writers or not is_first or stored_generation >= report.generation:
            return False
        try:
            receipt = Receipt.model_validate({"topology": topology, "row": row, **report._asdict()})
        except ValueError:
            return False
        line = receipt.model_dump_json().encode()
        for writer in writers:
            writer.send(line)
        self._sent[topology] = _SentReceipt(report, writers, time.monotonic() + HOLD_SECONDS)
        return True

    def take_overdue(self) -> list[str]:
        """Return the topologies whose writers have stored the receipt by now, or never will."""
        now = time.monotonic()
        overdue = [
            topology
            for topology, sent in self._sent.items()
            if sent.deadline <= now or not any(writer.is_open for writer in sent.writers)
        ]
        for topology in overdue:
            del self._sent[topology]
        return overdue

    def seconds_until_due(self) -> float | None:
        deadline = min((sent.deadline for sent in self._sent.values()), default=None)
        return None if deadline is None else max(0.0, deadline - time.monotonic())

    def _take_writers(self, topology: str, generation: int) -> list[Writer]:
        """Remove the requests that a report on `generation` answers, and return their senders."""
        writers = []
        with self._lock:
            for writer, requests in self._requests.items():
                unanswered = [
                    one for one in requests if one.topology != topology or one.generation > generation
                ]
                if len(unanswered) < len(requests):
                    requests[:] = unanswered
                    writers.append(writer)
        return writers
