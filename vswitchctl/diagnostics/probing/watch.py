"""Watch the devices of one port for the frames of a probe. This needs no flow, and so leaves none."""

import selectors
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Final

from vswitchctl.diagnostics.probing.sightings import MAX_FRAME_BYTES, build_filter, recognise
from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.socket_buffers import set_buffer
from vswitchctl.drivers.vm_probe.tap_socket import ETH_P_ALL, has_lost_frames
from vswitchctl.errors import UserError
from vswitchctl.model.views.probe import MAX_SIGHTINGS, PortReport, Sighting

MAX_FRAMES: Final = 5000
"""A watch reads at most this many frames, so that a guest's flood costs little."""


class Watch(ExitStack):
    """The kernel keeps the frames until they are read. Only the ARP of `address` is of interest."""

    def __init__(self, devices: Sequence[str], address: str, token: int) -> None:
        super().__init__()
        self._address = address
        self._token = token
        self._sightings: list[Sighting] = []
        self._frames = 0
        self._gap = ""
        self._selector = selectors.PollSelector()
        try:
            for device in devices:
                # Without a protocol, the socket receives nothing until it has its filter and its device.
                sock = self.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_RAW))
                bpf.attach(sock, build_filter(token, is_ipv4=":" not in address))
                set_buffer(sock, socket.SO_RCVBUF, 1 << 20)
                sock.bind((device, ETH_P_ALL))
                self._selector.register(sock, selectors.EVENT_READ, sock)
        except OSError as error:
            self.close()
            raise UserError(f"cannot watch device {device}: {error.strerror}") from error

    def wait(self, seconds: float, is_wanted: Callable[[Sighting], bool]) -> Sighting | None:
        """Return the first such frame that has been seen, or that comes within the time."""
        deadline = time.monotonic() + seconds
        while not any(map(is_wanted, self._sightings)) and self._receive(deadline - time.monotonic()):
            pass
        return next(filter(is_wanted, self._sightings), None)

    def report(self) -> PortReport:
        self.wait(0, lambda _: False)
        if self._is_full() or any(has_lost_frames(key.data) for key in self._selector.get_map().values()):
            self._gap = "a watched port carries too much ARP or ICMP"
        return PortReport(sightings=tuple(self._sightings[:MAX_SIGHTINGS]), gap=self._gap)

    def _is_full(self) -> bool:
        return self._frames >= MAX_FRAMES or len(self._sightings) >= MAX_SIGHTINGS

    def _receive(self, seconds: float) -> bool:
        events = [] if self._is_full() else self._selector.select(seconds)
        for key, _ in events:
            self._frames += 1
            try:
                sighting = recognise(key.data.recv(MAX_FRAME_BYTES, socket.MSG_DONTWAIT), self._token)
            except OSError as error:
                self._gap = f"a watched device has failed: {error.strerror}"
                continue
            if sighting and sighting not in self._sightings and self._is_relevant(sighting):
                self._sightings.append(sighting)
        return bool(events)

    def _is_relevant(self, sighting: Sighting) -> bool:
        """Leave out the ARP and neighbour discovery of other machines, and of other VLANs of a trunk."""
        if sighting.kind == "question":
            return sighting.source == self._address
        return sighting.kind != "answer" or sighting.destination == self._address
