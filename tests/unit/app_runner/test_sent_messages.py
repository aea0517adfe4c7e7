"""The record of an app's flows has a bounded size."""

import pytest
from os_ken.ofproto.ofproto_protocol import ProtocolDesc
from os_ken.ofproto.ofproto_v1_3_parser import OFPFlowMod

from vswitchctl.app_runner.record import sent_messages
from vswitchctl.app_runner.record.own_lines import OwnLines


def test_a_busy_line_displaces_only_its_own_oldest_flows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sent_messages, "MAX_FLOWS", 20)
    record = sent_messages.SentMessages(OwnLines([]))
    for priority in range(100):
        message = OFPFlowMod(ProtocolDesc(4), priority=priority)
        message.serialize()
        record.note(1, message, (("app.py", 2 if priority else 1),))
    flows = record.list_flows(1)
    assert len(flows) <= 20
    assert flows[0][2] == ("app.py:1",)
    assert flows[-1][1:] == (message.buf.hex(), ("app.py:2",))
    assert not record.list_flows(2)
