"""Many clients of the API at once, in a process of their own: each asks again until it is told to end.

Of a query of flows, what is kept is which generations of the rule its flows are of; of all else, the status.
"""

import asyncio
import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import httpx

PATIENCE: Final = 300.0
"""Seconds that an answer may take on a slow machine."""

KEEPALIVE: Final = 1.0
"""Seconds: below the five after which the daemon ends an idle connection, maybe just as it is used again."""

KINDS: Final = ("flows", "tenants", "acl", "events")


@dataclass(frozen=True)
class Answer:
    """what: of KINDS. ports: the destination ports that the answer's flows match, where it has flows."""

    what: str
    status: int
    size: int
    ports: frozenset[int] = frozenset()
    problem: str = ""


def ask_until(
    socket: Path,
    calls: dict[str, tuple[str, dict[str, str]]],
    clients: dict[str, int],
    begun: Any,
    ended: Any,
) -> list[list[Answer]]:
    """The answers of each client, in order. clients: how many of each kind.

    begun, ended: events of `multiprocessing`. The first is set once everybody has had an answer; the second
    ends them, after one more answer each.
    """
    return asyncio.run(_ask_until(socket, calls, clients, begun, ended))


async def _ask_until(
    socket: Path,
    calls: dict[str, tuple[str, dict[str, str]]],
    clients: dict[str, int],
    begun: Any,
    ended: Any,
) -> list[list[Answer]]:
    count = sum(clients.values())
    first = asyncio.Barrier(count + 1)
    limits = httpx.Limits(max_connections=count, max_keepalive_connections=count, keepalive_expiry=KEEPALIVE)
    transport = httpx.AsyncHTTPTransport(uds=str(socket), limits=limits)

    async def one(what: str) -> list[Answer]:
        found = [await _ask(http, what, *calls[what])]
        await first.wait()
        last = False
        while not last:
            last = ended.is_set()
            found.append(await _ask(http, what, *calls[what]))
        return found

    async with (
        httpx.AsyncClient(transport=transport, base_url="http://api/api/v1", timeout=PATIENCE) as http,
        asyncio.TaskGroup() as group,
    ):
        tasks = [group.create_task(one(what)) for what, many in clients.items() for _ in range(many)]
        await first.wait()
        begun.set()
    return [task.result() for task in tasks]


async def _ask(http: httpx.AsyncClient, what: str, path: str, query: dict[str, str]) -> Answer:
    if what == "events":  # without end: its first ones
        async with http.stream("GET", path, params=query) as answer:
            first = await anext(answer.aiter_bytes(), b"")
        return Answer(what, answer.status_code, len(first))
    answer = await http.get(path, params=query)
    text = answer.text
    if answer.status_code != 200:
        return Answer(what, answer.status_code, len(text), problem=text[:300])
    views = json.loads(text)
    matches = [view["match"] for view in views] if what == "flows" else []
    ports = frozenset(int(port, 0) for match in matches for port in re.findall(r"tp_dst=(\w+)", match))
    return Answer(what, answer.status_code, len(views), ports)
