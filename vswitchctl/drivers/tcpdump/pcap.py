"""Split a pcap stream into packet records. pcap-savefile(5) describes the format."""

import struct
from typing import Final

from vswitchctl.errors import ApplyError

# libpcap writes all fields in the byte order of the host.
_FILE_HEADER: Final = struct.Struct("=IHHIIII")
_RECORD_HEADER: Final = struct.Struct("=8xI4x")
_MICROSECOND_MAGIC: Final = 0xA1B2C3D4
_LINKTYPE_ETHERNET: Final = 1


def build_file_header(snaplen: int) -> bytes:
    """Return the header of a pcap file that contains Ethernet frames."""
    # The format version is 2.4, and the two reserved fields are 0.
    return _FILE_HEADER.pack(_MICROSECOND_MAGIC, 2, 4, 0, 0, snaplen, _LINKTYPE_ETHERNET)


class PcapSplitter:
    """Removes the file header of a pcap stream, so that the records of several streams can be joined."""

    def __init__(self, snaplen: int) -> None:
        self._snaplen = snaplen
        self._expected_header = build_file_header(snaplen)
        self._pending = b""

    def split(self, chunk: bytes) -> list[bytes]:
        """Return the records that the chunk completes. Raise ApplyError if the stream is malformed."""
        data = self._pending + chunk
        start = len(self._expected_header)
        if len(data) < start:
            self._pending = data
            return []
        if not data.startswith(self._expected_header):
            raise ApplyError("the pcap stream has an unexpected byte order, link type or snapshot length")
        records = []
        while start + _RECORD_HEADER.size <= len(data):
            (length,) = _RECORD_HEADER.unpack_from(data, start)
            if length > self._snaplen:
                raise ApplyError("the pcap stream contains a packet that exceeds the snapshot length")
            end = start + _RECORD_HEADER.size + length
            if end > len(data):
                break
            records.append(data[start:end])
            start = end
        self._expected_header = b""  # Only the start of the stream has a file header.
        self._pending = data[start:]
        return records
