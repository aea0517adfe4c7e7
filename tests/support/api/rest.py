"""A daemon's REST API at its Unix socket, as `curl --unix-socket` has it."""

import ssl
from pathlib import Path

import httpx


def by_socket(socket: Path) -> httpx.HTTPTransport:
    """Return a transport to a Unix socket. The empty TLS context avoids loading the system's CAs."""
    return httpx.HTTPTransport(uds=str(socket), verify=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))


def rest(socket: Path) -> httpx.Client:
    """Paths are those below /api/v1: '/topologies'."""
    return httpx.Client(transport=by_socket(socket), base_url="http://vswitchctl/api/v1", timeout=60)
