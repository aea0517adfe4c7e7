"""The dispatch of packet-ins by their opcode."""

from types import SimpleNamespace

from vswitchctl.daemon.packet_in import create_dispatcher, without_acl_log
from vswitchctl.pipeline.punt import Opcode

LOG_PACKET = SimpleNamespace(opcode=Opcode.LOG)
OTHER_PACKET = SimpleNamespace(opcode=255)


def test_only_a_packet_with_a_known_opcode_reaches_a_handler() -> None:
    dispatch = create_dispatcher((), log_packet=lambda packet: [packet])
    assert dispatch(LOG_PACKET) == [LOG_PACKET]
    assert not dispatch(OTHER_PACKET)


def test_a_remote_switch_cannot_write_to_the_acl_log() -> None:
    dispatch = without_acl_log(lambda packet: [packet])
    assert not dispatch(LOG_PACKET)
    assert dispatch(OTHER_PACKET) == [OTHER_PACKET]
