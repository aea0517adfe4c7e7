"""Dispatch each packet-in to the OpenFlow app that requested it, or to the ACL log."""

from collections.abc import Iterable, Sequence

from vswitchctl.pipeline.app import App
from vswitchctl.pipeline.punt import Answer, Opcode, PacketIn, PacketOut, answers_of


def create_dispatcher(apps: Sequence[App], log_packet: Answer) -> Answer:
    """Return a function that passes each packet-in message to the handler for its opcode.

    Messages with an unknown opcode are ignored.
    """
    handlers: dict[int, Answer] = {**answers_of(apps), Opcode.LOG: log_packet}

    def dispatch(packet: PacketIn) -> Iterable[PacketOut]:
        handler = handlers.get(packet.opcode)
        return () if handler is None else handler(packet)

    return dispatch


def without_acl_log(dispatch: Answer) -> Answer:
    """Wrap a packet-in handler so that it ignores packets for the ACL log.

    Use this wrapper for remote switches, which have no ACLs.
    """
    return lambda packet: () if packet.opcode == Opcode.LOG else dispatch(packet)
