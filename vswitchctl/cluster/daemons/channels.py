"""Exchange short lines with other daemons over standing TLS connections, called channels.

A channel uses the port and the certificates of the HTTPS requests between daemons, and the handshake selects
it by a name (ALPN, RFC 7301). It is for messages that each change sends to each host, because an HTTPS
request costs milliseconds of CPU time on both sides. A line may be lost, so its users need a fallback.
"""

import asyncio
import logging
import socket
import ssl
import threading
from collections.abc import Mapping
from contextlib import suppress
from typing import Protocol, cast

from vswitchctl.cluster.daemons.peers import CONNECT_TIMEOUT, DEAD_HOST_TIMEOUT, create_client_context
from vswitchctl.errors import UserError
from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.pki.directory import Directory
from vswitchctl.pki.reloading import FileBackedCache

LOG = logging.getLogger(__name__)

MAX_LINE_BYTES = 1 << 15


class Receiver(Protocol):
    """The user of a channel. Its methods run in an event loop, so they must not block."""

    def receive(self, channel: Channel, line: bytes) -> None:
        """Handle a line. Raise ValueError to close the channel."""

    def forget(self, channel: Channel) -> None:
        """Note that a channel has closed."""


class Channel(asyncio.Protocol):
    """One end of a channel. `host` is the name in the certificate of the other end."""

    def __init__(self, receiver: Receiver, host: str) -> None:
        self.host = host
        self.is_open = False
        self._receiver = receiver
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._partial_line = b""

    def send(self, line: bytes) -> None:
        """Send a line from any thread, without waiting."""
        with suppress(RuntimeError):  # The event loop has ended, because the daemon is stopping.
            self._loop.call_soon_threadsafe(self.write, line)

    def write(self, line: bytes) -> None:
        """Send a line from the thread of the event loop."""
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(line + b"\n")

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.is_open = True

    def data_received(self, data: bytes) -> None:
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        try:
            if len(self._partial_line) > MAX_LINE_BYTES:
                raise ValueError("the line is too long")
            for line in lines:
                self._receiver.receive(self, line)
        except ValueError as error:
            LOG.info("closed the connection to host '%s' after an invalid message: %s", self.host, error)
            self.abort()

    def pause_writing(self) -> None:
        """Give up a host that has stopped reading, instead of collecting its lines."""
        self.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_open = False
        self._transport = None
        self._receiver.forget(self)


class Channels:
    """Opens a channel to each host at its first line, and keeps it open. The class is thread-safe."""

    def __init__(self, name: str, pki: Directory, receiver: Receiver) -> None:
        self._name = name
        self._pki = pki
        self._receiver = receiver
        self._current_context = FileBackedCache(self._create_context, (pki.certificate, pki.key, pki.ca))
        self._context: ssl.SSLContext | None = None
        self._channels: dict[str, tuple[str, Channel]] = {}
        """The address and the channel of each host. Only the event loop changes this and the next fields."""
        self._unsent: dict[str, list[bytes]] = {}
        """The lines for each host to which a connection is being opened."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="channels", daemon=True)
        self._thread.start()

    def send(self, addresses: Mapping[str, str], line: bytes) -> None:
        """Send a line to several hosts without waiting. `addresses` has the 'ADDRESS:PORT' of each."""
        with suppress(RuntimeError):  # The event loop has ended, because the daemon is stopping.
            self._loop.call_soon_threadsafe(self._send, addresses, line)

    def is_open(self, host: str) -> bool:
        _, channel = self._channels.get(host, ("", None))
        return channel is not None and channel.is_open

    def close(self) -> None:
        asyncio.run_coroutine_threadsafe(self._close_all(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _close_all(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._abort_channels()
        await asyncio.sleep(0)  # An aborted transport closes its socket in the next turn of the loop.

    def _abort_channels(self) -> None:
        for _, channel in self._channels.values():
            channel.abort()
        self._channels = {}

    def _create_context(self) -> ssl.SSLContext:
        context = create_client_context(self._pki)
        context.set_alpn_protocols([self._name])
        return context

    def _send(self, addresses: Mapping[str, str], line: bytes) -> None:
        try:
            context = self._current_context()
        except UserError as error:
            LOG.debug("cannot open connections to other hosts: %s", error)  # `status` reports the fault.
            return
        if context is not self._context:  # The CA of a host may have been retired.
            self._context = context
            self._abort_channels()
        for host, address in addresses.items():
            known_address, channel = self._channels.get(host, ("", None))
            if channel is not None and channel.is_open and known_address == address:
                channel.write(line)
            elif host in self._unsent:
                self._unsent[host].append(line)
            else:
                self._unsent[host] = [line]
                task = self._loop.create_task(self._open(host, address, context))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)

    async def _open(self, host: str, address: str, context: ssl.SSLContext) -> None:
        """Replace the channel to a host, and send the lines that wait for it."""
        _, former = self._channels.pop(host, ("", None))
        if former is not None:
            former.abort()
        ip, port = split_socket_address(address)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                transport, channel = await self._loop.create_connection(
                    lambda: Channel(self._receiver, host),
                    ip.strip("[]"),
                    int(port),
                    flags=socket.AI_NUMERICHOST,
                    ssl=context,
                    server_hostname=host,
                )
        except (OSError, ValueError, OverflowError) as error:  # The host itself has written its address.
            LOG.debug("cannot connect to host '%s': %r", host, error)  # `status` reports a silent host.
            return
        finally:
            lines = self._unsent.pop(host)
        if not channel.is_open or context is not self._context or not self._is_selected(transport):
            channel.abort()
            return
        timeout_ms = round(DEAD_HOST_TIMEOUT * 1000)
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, timeout_ms)
        self._channels[host] = address, channel
        for line in lines:
            channel.write(line)

    def _is_selected(self, transport: asyncio.BaseTransport) -> bool:
        """Check that the server knows this kind of channel. Otherwise, it expects HTTP."""
        return bool(transport.get_extra_info("ssl_object").selected_alpn_protocol() == self._name)
