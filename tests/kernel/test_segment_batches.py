"""With segmentation offload, the kernel meters many segments as one packet."""

import socket
import time
from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.soak.sockets import open_socket
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import PATIENCE

FILE = """
name: batches
networks: {lan: {subnets: [10.1.0.0/24]}}
qos: {slow: {max_rate: 1mbit}}
nodes:
  br-batch: {kind: bridge}
  sender: {kind: namespace, bridge: br-batch, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24, qos: slow}}}
  receiver: {kind: namespace, bridge: br-batch, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24}}}
"""

UDP_SEGMENT = 103
"""This socket option sets the size of the datagrams into which Linux splits one write (linux/udp.h)."""

SEGMENT_BYTES, SEGMENTS = 1200, 40


def test_batches_pass_a_meter_while_they_stay_below_its_rate(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "batches.yaml"
    file.write_text(FILE)
    stack.apply(file)
    until_pinged("sender", "10.1.0.12", "the switch forwards")
    with (
        open_socket(Path("/run/netns/sender"), socket.SOCK_DGRAM) as sender,
        open_socket(Path("/run/netns/receiver"), socket.SOCK_DGRAM) as receiver,
    ):
        receiver.bind(("", 5000))
        receiver.settimeout(PATIENCE)
        sender.setsockopt(socket.SOL_UDP, UDP_SEGMENT, SEGMENT_BYTES)
        for _ in range(4):
            time.sleep(0.6)  # The meter needs 0.4 seconds to refill.
            sender.sendto(bytes(SEGMENT_BYTES * SEGMENTS), ("10.1.0.12", 5000))
            for _ in range(SEGMENTS):
                assert len(receiver.recv(SEGMENT_BYTES * SEGMENTS)) == SEGMENT_BYTES
