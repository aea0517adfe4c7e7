"""Runs a packet capture through the API while the stations send."""

import json
import struct
from base64 import b64decode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.support.api.rest import rest
from tests.support.isolation.generator import interface_name
from tests.support.isolation.model import Station
from tests.support.isolation.world import World
from tests.support.waiting import PATIENCE

_FILE_HEADER_SIZE, _RECORD_HEADER = 24, struct.Struct("8xI4x")
"""A record header contains the length of its frame. See pcap-savefile(5)."""


@contextmanager
def capturing(world: World, station: Station) -> Iterator[list[bytes]]:
    """Yield a list that receives the captured frames. The database member starts the capture."""
    host = next(iter(world.hosts.values()))
    frames: list[bytes] = []
    with (
        ThreadPoolExecutor(1) as thread,
        rest(host.api_socket) as http,
        http.stream("POST", f"/captures/{interface_name(station)}", json={}, timeout=PATIENCE) as reply,
    ):
        assert reply.is_success, reply.read()
        updates = map(json.loads, reply.iter_lines())
        first = next(updates)

        def read_frames() -> None:
            pcap, offset = bytearray(b64decode(first["pcap"])), _FILE_HEADER_SIZE
            for update in updates:
                assert not update["error"], update["error"]
                pcap += b64decode(update["pcap"])
                while offset < len(pcap):
                    (length,) = _RECORD_HEADER.unpack_from(pcap, offset)
                    offset += _RECORD_HEADER.size + length
                    frames.append(bytes(pcap[offset - length : offset]))

        reading = thread.submit(read_frames)
        try:
            yield frames
        finally:
            stopped = http.post("/captures:stop", json={"id": first["id"]}, timeout=PATIENCE)
            reading.result(PATIENCE)
        stopped.raise_for_status()
