"""The first lost packet decides a conversation, and a success needs a reply or a reason."""

from unittest.mock import Mock

import pytest

from vswitchctl.diagnostics.tracing.decision import ANY_RECEIVER, Decision
from vswitchctl.diagnostics.tracing.legs import Leg, Sending, Transcript
from vswitchctl.diagnostics.tracing.packet import Packet


def leg(verdict, **sent) -> Leg:
    return Leg(Sending(Mock(), Packet({}), "b", ANY_RECEIVER, **sent), Decision(verdict, "", None))


def test_a_success_needs_a_reply_or_a_reason() -> None:
    request = leg("delivered")
    with pytest.raises(ValueError, match="needs a reply"):
        Transcript(Mock(), "b", (request,))
    assert Transcript(Mock(), "b", (request,), no_reply="none is expected").loss is None
    assert Transcript(Mock(), "b", (request, leg("delivered", answers=request))).loss is None


def test_lost_arp_decides_unless_the_packet_itself_is_lost() -> None:
    arp = leg("dropped", title="the ARP request")
    request = leg("delivered")
    assert Transcript(Mock(), "b", (arp, request, leg("delivered", answers=request))).loss is arp
    blocked = leg("blocked")
    assert Transcript(Mock(), "b", (arp, blocked)).loss is blocked
