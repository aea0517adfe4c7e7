"""Print the microseconds of CPU time in which a library parses a packet-in and builds its two answers.

The arguments are `ryu` or `os_ken`, the message in hexadecimal, the number of repetitions, and further
folders with libraries. The file must run on Ryu's Python 3.9 too.
"""

import sys
import time
from importlib import import_module


def measure(package: str, data: bytes, repetitions: int) -> float:
    messages = import_module(f"{package}.ofproto.ofproto_parser")
    packets = import_module(f"{package}.lib.packet.packet")
    header = messages.header(data)
    bridge = import_module(f"{package}.ofproto.ofproto_protocol").ProtocolDesc(header[0])
    parser = bridge.ofproto_parser
    began = time.process_time()
    for _ in range(repetitions):
        packet_in = messages.msg(bridge, *header, data)
        frame = packets.Packet(packet_in.data)[0]
        in_port = packet_in.match["in_port"]
        actions = [parser.OFPActionOutput(1)]
        instruction = parser.OFPInstructionActions(bridge.ofproto.OFPIT_APPLY_ACTIONS, actions)
        match = parser.OFPMatch(in_port=in_port, eth_src=frame.src, eth_dst=frame.dst)
        parser.OFPFlowMod(bridge, match=match, instructions=[instruction]).serialize()
        parser.OFPPacketOut(bridge, packet_in.buffer_id, in_port, actions, packet_in.data).serialize()
    return (time.process_time() - began) / repetitions * 1e6


if __name__ == "__main__":
    sys.path += sys.argv[4:]  # These come last, because Ryu's old setuptools does not run on a new Python.
    print(measure(sys.argv[1], bytes.fromhex(sys.argv[2]), int(sys.argv[3])))
