"""Find out with real packets when the ports of the VMs in `full_host.py` begin to work."""

import select
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from scripts.bench.helpers.full_host_domains import Vm
from tests.support.soak.sockets import icmp_socket, send_echo
from tests.support.traffic.frames import ETH_P_ALL, socket_in
from vswitchctl.lab.machine import Machine

PROBE = "probe"
"""The namespace that sends the pings."""

PATIENCE = 120.0

_IPV4 = b"\x08\x00"
_PROTOCOL = 23
_ICMP_TYPE = 34
"""The EtherType, and two offsets in a frame whose IPv4 header has no options (RFC 791 and RFC 792)."""

_ECHO_REQUEST = 8


def probe_namespace(machine: Machine) -> Path:
    return machine.path(f"/run/netns/{PROBE}")


def add_neighbours(namespace: Path, addresses: Mapping[Vm, str]) -> None:
    """Tell the sender the MAC addresses, because Linux repeats a lost ARP request only after a second."""
    lines = "".join(f"neighbour replace {ip} lladdr {vm.mac} dev eth0\n" for vm, ip in addresses.items())
    subprocess.run(["nsenter", f"--net={namespace}", "ip", "-batch", "-"], input=lines, text=True, check=True)


class Pings:
    """Pings each expected VM until a request arrives on the VM's TAP device on the host `receiver`.

    One packet socket watches all devices. A socket for each VM would distort the times, because Linux waits
    for an RCU grace period whenever one is closed (packet_release in net/packet/af_packet.c).
    """

    def __init__(self, sender: Path, receiver: Machine, addresses: Mapping[Vm, str], interval: float) -> None:
        self._addresses = addresses
        self._interval = interval
        self._sender = icmp_socket(sender)
        self._sniffer = socket_in(
            f"/proc/{receiver.pid}/ns/net", socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL)
        )
        self._sniffer.setblocking(False)
        self._changed = threading.Condition()
        self._expected: dict[str, Vm] = {}
        self._arrivals: dict[Vm, float] = {}
        self._is_closing = False
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Pings:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_closing = True
        self._thread.join()
        self._sender.close()
        self._sniffer.close()

    def expect(self, vm: Vm) -> None:
        with self._changed:
            self._expected[vm.tap] = vm

    def arrivals(self) -> dict[Vm, float]:
        """Wait for all expected VMs, and return when each got its first ping, as a `time.time` value."""
        with self._changed:
            if not self._changed.wait_for(lambda: not self._expected, PATIENCE):
                sys.exit(f"bench/full-host: no ping has arrived on {', '.join(self._expected)}")
            return dict(self._arrivals)

    def _run(self) -> None:
        while not self._is_closing:
            with self._changed:
                waiting = list(self._expected.values())
            for vm in waiting:
                send_echo(self._sender, self._addresses[vm], vm.number)
            deadline = time.monotonic() + self._interval
            while select.select([self._sniffer], [], [], max(deadline - time.monotonic(), 0))[0]:
                self._receive()

    def _receive(self) -> None:
        with suppress(BlockingIOError):
            frame, (device, *_) = self._sniffer.recvfrom(_ICMP_TYPE + 1)
            is_icmp = frame[12:14] == _IPV4 and frame[_PROTOCOL] == socket.IPPROTO_ICMP
            with self._changed:
                vm = self._expected.get(device)
                if vm and is_icmp and frame[_ICMP_TYPE] == _ECHO_REQUEST and frame[:6].hex(":") == vm.mac:
                    self._arrivals[self._expected.pop(device)] = time.time()
                    self._changed.notify_all()
