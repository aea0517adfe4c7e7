"""Send the web UI's requests to any running daemon, so that the UI survives the loss of a host."""

import ssl
from collections.abc import Callable, Mapping
from pathlib import Path

import httpx

from vswitchctl.errors import Unreachable


class FailoverTransport(httpx.AsyncBaseTransport):
    """An HTTP transport that switches to another host's daemon when the current daemon stops.

    `find_sockets` returns the API socket of each running host. It is called for every request, because a host
    gets a new socket path when it restarts.

    `no_daemon` builds the exception to raise if all daemons are down.
    """

    def __init__(
        self, find_sockets: Callable[[], Mapping[str, Path]], no_daemon: Callable[[], Unreachable]
    ) -> None:
        self._find_sockets = find_sockets
        self._no_daemon = no_daemon
        self._current_host = ""
        # Give httpx an empty TLS context, so that it does not needlessly load all CA certificates.
        self._unused_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        sockets = self._find_sockets()
        # The current host is tried first, because False sorts before True.
        for host in sorted(sockets, key=lambda name: name != self._current_host):
            # Keep-alive is disabled, so that closing the response also closes the connection.
            transport = httpx.AsyncHTTPTransport(
                uds=str(sockets[host]),
                verify=self._unused_tls,
                limits=httpx.Limits(max_keepalive_connections=0),
            )
            try:
                response = await transport.handle_async_request(request)
            except httpx.TransportError as error:
                # Only a GET request, or a request that was never sent, can safely go to another host.
                if request.method != "GET" and not isinstance(error, httpx.ConnectError):
                    raise Unreachable(
                        f"the daemon of host {host} stopped before it replied",
                        "check whether the request took effect before you repeat it",
                    ) from error
                continue
            self._current_host = host
            return response
        raise self._no_daemon()
