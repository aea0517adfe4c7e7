"""Pass a TLS connection from another host to the protocol that its handshake has selected instead of HTTP."""

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

from vswitchctl.http_server.protocol import BoundedProtocol, Step

ChannelProtocols = Mapping[str, Callable[[str], asyncio.Protocol]]
"""Maps an ALPN name (RFC 7301) to a function that creates its protocol for the named host."""


class ChannelOrHttpProtocol(BoundedProtocol):
    """Serves HTTP or a channel. `app_state` must also have the `ChannelProtocols` under the key 'channels'.

    A channel has the limits of a kept HTTP connection, except that it may be idle for any time.
    """

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self._channel: asyncio.Protocol | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        name = transport.get_extra_info("ssl_object").selected_alpn_protocol()
        create_channel = self.app_state["channels"].get(name)
        host = self.app_state["peer"].host
        if create_channel is not None and host:  # Only a verified certificate names a host.
            self.is_kept = True
            self._channel = create_channel(host)
            self._channel.connection_made(transport)
            self._update_timer()

    def data_received(self, data: bytes) -> None:
        if self._channel is None:
            super().data_received(data)
        else:
            self._channel.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        if self._channel is not None:
            self._channel.connection_lost(exc)

    def _current_step(self) -> Step:
        step = super()._current_step()
        return Step.WORK if step is Step.HEAD and self._channel is not None else step
