"""Builds the packets that open an SCTP association, for kernels that have no SCTP."""

import struct

SCTP_INIT, SCTP_INIT_ACK, SCTP_TAG = 1, 2, 7


def sctp(source_port: int, destination_port: int, tag: int, chunk_type: int) -> bytes:
    """Return a valid INIT or INIT ACK (RFC 9260 section 3), because the kernel's conntrack checks it."""
    packet = struct.pack("!HHII", source_port, destination_port, tag, 0)
    packet += struct.pack("!BxHIIHHI", chunk_type, 20, SCTP_TAG, 1500, 1, 1, 1)
    crc = 0xFFFFFFFF  # CRC32c, RFC 9260 appendix A
    for octet in packet:
        crc ^= octet
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return packet[:8] + (crc ^ 0xFFFFFFFF).to_bytes(4, "little") + packet[12:]
