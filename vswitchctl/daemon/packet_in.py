"""Dispatch each packet-in to the OpenFlow app that requested it, or to the ACL log."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from vswitchctl.pipeline.app import App
from vswitchctl.pipeline.punt import Answer, Opcode, PacketIn, PacketOut, answers_of


def create_dispatcher(apps: Sequence[App], log_packet: Answer) -> Answer:
    """Return a function that selects a handler by the packet's opcode. Unknown opcodes are ignored."""
    handlers: dict[int, Answer] = {**answers_of(apps), Opcode.LOG: log_packet}

    def dispatch(packet: PacketIn) -> Iterable[PacketOut]:
        handler = handlers.get(packet.opcode)
        return () if handler is None else handler(packet)

    return dispatch


def without_acl_log(dispatch: Answer) -> Answer:
    """Return a packet-in dispatcher for remote switches that ignores ACL log packets.

    Remote switches have no ACLs, so a log packet from such a switch must be forged.
    """
    return lambda packet: () if packet.opcode == Opcode.LOG else dispatch(packet)
