"""Remember what became of the recent packet-ins, without decoding them."""

import time
from collections import deque
from dataclasses import dataclass
from typing import Any

from vswitchctl.app_runner.record.newest import Newest
from vswitchctl.app_runner.record.own_lines import OwnLines, Stack
from vswitchctl.app_runner.record.sent_messages import Sent
from vswitchctl.runtime.app_record import AppException, PacketIn

MAX_SENDERS = 1024
MAX_PER_SENDER = 32
"""A sender is an Ethernet header at a port, so that LLDP or one busy connection displaces nothing else."""
MAX_MESSAGES = 10_000
HEADER_BYTES = 128
RATE_SAMPLE = 1000
"""The rate is measured over this many packet-ins, so that a short burst soon stops counting."""


@dataclass(slots=True)
class Outcome:
    time: float
    frame: bytes
    sent: list[Sent]
    returns: Stack = ()
    exception: AppException | None = None
    is_forgotten: bool = False


class PacketIns:
    def __init__(self, lines: OwnLines) -> None:
        self._lines = lines
        self._by_sender = Newest[tuple[int, int, bytes], list[Outcome]](MAX_SENDERS)
        self._causes = deque[Outcome]()  # This has an item for each message that an outcome holds.
        self._arrivals = deque[float](maxlen=RATE_SAMPLE)

    def outcome_of(self, message: Any) -> Outcome:
        """Return the record of a packet-in, which all of its handlers share."""
        outcome: Outcome | None = getattr(message, "_outcome", None)
        if outcome is None:
            outcome = message._outcome = Outcome(time.monotonic(), bytes(message.data[:HEADER_BYTES]), [])
            self._arrivals.append(outcome.time)
            port = message.in_port if message.version == 1 else message.match.get("in_port")
            sender = message.datapath.id, port, outcome.frame[:14]
            earlier = self._by_sender.get(sender, [])
            self._by_sender.put(sender, [outcome, *earlier[: MAX_PER_SENDER - 1]])
        return outcome

    def add_message(self, outcome: Outcome, sent: Sent) -> None:
        outcome.sent.append(sent)
        self._causes.append(outcome)
        if len(self._causes) > MAX_MESSAGES:
            oldest = self._causes.popleft()
            oldest.is_forgotten = True
            oldest.sent = []

    def read_rate(self) -> int:
        """Return the recent packet-ins per second, or 0 if there have been too few."""
        if len(self._arrivals) < RATE_SAMPLE:
            return 0
        return round(RATE_SAMPLE / (time.monotonic() - self._arrivals[0]))

    def list_from(self, dpid: int, port: int, macs: str) -> list[PacketIn]:
        """Return the packet-ins at a port whose frames begin with two hexadecimal MAC addresses."""
        wanted = dpid, port, bytes.fromhex(macs)
        found = []
        for (bridge, in_port, header), outcomes in self._by_sender.copy().items():
            if (bridge, in_port, header[:12]) == wanted:
                found += [self._report(outcome) for outcome in outcomes]
        return found

    def _report(self, outcome: Outcome) -> PacketIn:
        sent = tuple(message.report(self._lines) for message in outcome.sent)
        returns = self._lines.only_own(outcome.returns)
        return PacketIn(
            outcome.time, outcome.frame.hex(), sent, returns, outcome.exception, outcome.is_forgotten
        )
