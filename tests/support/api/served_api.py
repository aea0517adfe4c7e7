"""The REST API over a MemoryService on a real unix socket, and documents to send to it."""

import contextlib
import itertools
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
from fastapi import FastAPI

from tests.support.api.memory_service import MemoryService
from tests.support.api.memory_tokens import MemoryTokens
from tests.support.api.rest import by_socket
from tests.support.paths import short_directory
from vswitchctl.api.app import create_app
from vswitchctl.api.server import ApiServer
from vswitchctl.pki.tokens import TokenService

DEADLINE = 30.0
"""Seconds after which a test that waits for an event fails."""


@dataclass(frozen=True)
class Served:
    service: MemoryService
    socket: Path
    http: httpx.Client


def http_client(socket: Path) -> httpx.Client:
    return httpx.Client(transport=by_socket(socket), base_url="http://test/api/v1", timeout=DEADLINE)


def new_app(service: MemoryService | None = None) -> FastAPI:
    """The application, and no tokens yet."""
    return create_app(service or MemoryService(), TokenService(MemoryTokens()))


@contextlib.contextmanager
def running(server: ApiServer) -> Iterator[ApiServer]:
    thread = threading.Thread(target=server.run)
    thread.start()
    try:
        assert server.ready.wait(DEADLINE)
        yield server
    finally:
        server.stop()
        thread.join(DEADLINE)
        assert not thread.is_alive()


@contextlib.contextmanager
def served_api() -> Iterator[Served]:
    service = MemoryService()
    with short_directory() as directory:
        socket = directory / "api.sock"
        try:
            with running(ApiServer(new_app(service), socket)), http_client(socket) as http:
                yield Served(service, socket, http)
        finally:
            service.gate.set()


def topology(name: str = "pair", bridges: tuple[str, ...] = ("br-a",)) -> dict[str, Any]:
    """Two namespaces of one network, on the first bridge; further bridges in a row behind it."""
    return {
        "name": name,
        "tenants": {"red": {}},
        "networks": {"lan": {"tenant": "red", "subnets": ["10.1.0.0/24"]}},
        "nodes": {
            **{bridge: {"kind": "bridge"} for bridge in bridges},
            **{f"web{number}": namespace(f"10.1.0.{number}/24") for number in (1, 2)},
        },
        "links": [
            *({"ends": [f"web{number}:eth0", bridges[0]]} for number in (1, 2)),
            *({"ends": list(ends)} for ends in itertools.pairwise(bridges)),
        ],
    }


def namespace(ip: str) -> dict[str, Any]:
    return {"kind": "namespace", "tenant": "red", "interfaces": {"eth0": {"network": "lan", "ip": ip}}}


def document(**changed: Any) -> dict[str, Any]:
    """The body of plan and apply, with sources."""
    return {"topology": topology(**changed), "sources": {"nodes/web1": "pair.yaml:7"}}
