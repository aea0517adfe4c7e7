"""A switch between a trunk and an untagged device, for kernels without 802.1Q devices.

As a program, its argument is the VLAN ID.
"""

import select
import socket
import struct
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress

SWITCH = "access-switch"
_SOL_PACKET, _PACKET_AUXDATA = 263, 8  # From linux/socket.h and linux/if_packet.h.
_SO_RCVBUFFORCE = 33
_AUXDATA = struct.Struct("IIIHHHH")
"""Linux takes the tag out of a received frame, and puts it into the sixth field: packet(7)."""


@contextmanager
def access_port(trunk: str, vlan: int, device: str, namespace: str):
    """Connect the host's new device `trunk` with a new device in a namespace."""
    script = f"""
        ip link add {trunk} up type veth peer tagged netns {SWITCH}
        ip -n {SWITCH} link add untagged type veth peer {device} netns {namespace}
        ip netns exec {SWITCH} sysctl -qw net.ipv6.conf.all.disable_ipv6=1
        ip -n {SWITCH} link set tagged up
        ip -n {SWITCH} link set untagged up
        ethtool -K {trunk} tx off >/dev/null
    """
    with ExitStack() as cleanup:
        subprocess.run(["ip", "netns", "add", SWITCH], check=True)
        cleanup.callback(subprocess.run, ["ip", "netns", "delete", SWITCH], check=True)
        subprocess.run(["sh", "-ec", script], check=True)
        cleanup.callback(subprocess.run, ["ip", "link", "delete", trunk], check=True)
        command = ["ip", "netns", "exec", SWITCH, sys.executable, "-P", __file__, str(vlan)]
        switch = cleanup.enter_context(subprocess.Popen(command))
        cleanup.callback(switch.kill)
        yield


def _open(device: str) -> socket.socket:
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    port.setsockopt(_SOL_PACKET, _PACKET_AUXDATA, 1)
    port.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 1 << 25)  # The test sends in bursts.
    port.bind((device, socket.ETH_P_ALL))
    return port


def _forward(vlan: int) -> None:
    tagged, untagged = _open("tagged"), _open("untagged")
    tag = struct.pack("!HH", 0x8100, vlan)
    while True:
        for port in select.select([tagged, untagged], [], [])[0]:
            with suppress(OSError):  # The other end is down, or the frame is too large.
                frame, [(_, _, auxdata)], _, _ = port.recvmsg(1 << 16, socket.CMSG_SPACE(_AUXDATA.size))
                if port is untagged:
                    tagged.send(frame[:12] + tag + frame[12:])
                elif _AUXDATA.unpack(auxdata)[5] & 0xFFF == vlan:
                    untagged.send(frame)


if __name__ == "__main__":
    _forward(int(sys.argv[1]))
