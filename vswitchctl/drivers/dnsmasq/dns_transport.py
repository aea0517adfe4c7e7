"""Send a DNS query to a resolver over UDP or TCP."""

import asyncio
from contextlib import closing
from typing import Any, Final

from vswitchctl.drivers.dnsmasq.dns_queries import is_reply_to

DNS_PORT: Final = 53

TCP_TIMEOUT: Final = 10.0
"""The relay waits this many seconds for a complete message on a TCP connection."""


async def ask_by_udp(query: bytes, address: str) -> bytes | None:
    """Send a query over UDP, and return the reply, or None if the resolver is unreachable.

    Each query has its own socket, and therefore a random source port (RFC 5452).
    """
    loop = asyncio.get_running_loop()
    reply: asyncio.Future[bytes | None] = loop.create_future()

    class Receiver(asyncio.DatagramProtocol):
        def datagram_received(self, data: bytes, addr: Any) -> None:
            if not reply.done() and is_reply_to(query, data):
                reply.set_result(data)

        def error_received(self, exc: Exception) -> None:
            if not reply.done():
                reply.set_result(None)

    try:
        transport, _ = await loop.create_datagram_endpoint(Receiver, remote_addr=(address, DNS_PORT))
    except OSError:
        return None
    with closing(transport):
        transport.sendto(query)
        return await reply


async def ask_by_tcp(query: bytes, address: str) -> bytes | None:
    """Send a query over TCP, and return the reply, or None if the connection fails."""
    try:
        reader, writer = await asyncio.open_connection(address, DNS_PORT)
        with closing(writer):
            write_message(writer, query)
            reply = await read_message(reader)
    except OSError, EOFError:
        return None
    return reply if is_reply_to(query, reply) else None


async def read_message(reader: asyncio.StreamReader) -> bytes:
    """Read a length-prefixed message (RFC 1035 section 4.2.2). Raises OSError and EOFError."""
    async with asyncio.timeout(TCP_TIMEOUT):
        return await reader.readexactly(int.from_bytes(await reader.readexactly(2)))


def write_message(writer: asyncio.StreamWriter, message: bytes) -> None:
    """Write a length-prefixed message."""
    writer.write(len(message).to_bytes(2) + message)
