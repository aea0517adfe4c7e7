"""A daemon's REST API at its Unix socket, as `curl --unix-socket` has it."""

from __future__ import annotations

from pathlib import Path

import httpx

from vswitchctl.cli.common.remote_http import by_socket


def rest(socket: Path) -> httpx.Client:
    """Paths are those below /api/v1: '/topologies'."""
    return httpx.Client(transport=by_socket(socket), base_url="http://vswitchctl/api/v1", timeout=60)
