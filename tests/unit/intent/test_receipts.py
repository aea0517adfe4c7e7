"""A host leaves only its first report on a generation to the writer, and a writer accepts only valid ones."""

import json

import pytest

from vswitchctl.intent.reports import receipts
from vswitchctl.intent.reports.receipts import Receipt, ReceiptRequest, ReceiptSender
from vswitchctl.model.state.hosts import Report

IN_SYNC = Report(5, "in-sync", "")


class Writer:
    def __init__(self, sender: ReceiptSender, generation: int = 5, topology: str = "t") -> None:
        self.is_open = True
        self.statuses: list[str] = []
        sender.receive(
            self, ReceiptRequest(topology=topology, generation=generation).model_dump_json().encode()
        )

    def send(self, line: bytes) -> None:
        self.statuses.append(Receipt.model_validate_json(line).status)


@pytest.fixture
def sender() -> ReceiptSender:
    return ReceiptSender(lambda: None)


def test_each_writer_that_waits_for_the_report_gets_it_once(sender: ReceiptSender) -> None:
    writers = Writer(sender, 4), Writer(sender, 5), Writer(sender, 6), Writer(sender, topology="other")
    for _ in range(2):
        assert sender.hand_over("t", IN_SYNC, None, 3)
    assert [writer.statuses for writer in writers] == [["in-sync"], ["in-sync"], [], []]


def test_the_host_writes_a_report_that_nobody_has_asked_for(sender: ReceiptSender) -> None:
    assert not sender.hand_over("t", IN_SYNC, None, 4)


@pytest.mark.parametrize("status", ["pending", "failed"])
def test_the_host_writes_all_later_reports_on_a_generation(sender: ReceiptSender, status: str) -> None:
    first = Report(5, status, "a reason")
    writer = Writer(sender)
    assert sender.hand_over("t", first, None, 4)
    second_writer = Writer(sender)
    assert not sender.hand_over("t", IN_SYNC, None, 4)
    assert not sender.hand_over("t", first, None, 5)
    assert (writer.statuses, second_writer.statuses) == ([status], [])


def test_a_request_that_arrives_after_the_stored_report_gets_no_receipt(sender: ReceiptSender) -> None:
    writer = Writer(sender)
    assert not sender.hand_over("t", IN_SYNC, None, 5)
    assert not writer.statuses


def test_the_host_takes_its_report_back_when_the_last_writer_is_gone(sender: ReceiptSender) -> None:
    writers = Writer(sender), Writer(sender)
    sender.hand_over("t", IN_SYNC, None, 4)
    for writer in writers:
        assert not sender.take_overdue()
        writer.is_open = False
    assert sender.take_overdue() == ["t"]
    assert not sender.hand_over("t", IN_SYNC, None, 4)


def test_the_host_takes_its_report_back_after_a_while(sender: ReceiptSender, monkeypatch) -> None:
    monkeypatch.setattr(receipts, "HOLD_SECONDS", 0.0)
    Writer(sender)
    sender.hand_over("t", IN_SYNC, None, 4)
    assert sender.seconds_until_due() == 0.0
    assert sender.take_overdue() == ["t"]
    assert sender.seconds_until_due() is None


@pytest.mark.parametrize(
    "wrong",
    [
        {"status": "fine"},
        {"reason": "a\0b"},
        {"reason": "\ud800"},
        {"reason": "x" * 2501},
        {"generation": 2**63},
        {"row": "any"},
    ],
    ids=range(6),
)
def test_a_receipt_that_the_database_would_refuse_is_invalid(wrong: dict[str, object]) -> None:
    valid = {"topology": "t", "generation": 5, "status": "failed", "reason": "two\nlines", "row": None}
    Receipt.model_validate_json(json.dumps(valid))
    with pytest.raises(ValueError, match="validation error"):
        Receipt.model_validate_json(json.dumps(valid | wrong))
