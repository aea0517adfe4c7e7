"""Tell the daemon's health check when none of a network's resolvers answers.

One failed lookup may be the fault of its name, so the watch then asks for the root zone, which every resolver
with a way to the internet knows. It sends nothing while lookups work, or while no endpoint asks.
"""

import asyncio
import secrets
import struct
from collections.abc import Awaitable, Callable
from typing import Final

from vswitchctl.drivers.dnsmasq.dns_queries import is_failure, is_server_failure
from vswitchctl.drivers.dnsmasq.instance import Instance

INTERVAL: Final = 10.0
"""The seconds between two questions for the root zone."""

_ROOT_SERVERS: Final = struct.pack("!5H", 0x100, 1, 0, 0, 0) + b"\0" + struct.pack("!HH", 2, 1)
"""A recursive query for the NS records of the root, without its ID (RFC 1035 section 4.1)."""


class ResolverWatch:
    def __init__(self, instance: Instance, resolve: Callable[[bytes], Awaitable[bytes | None]]) -> None:
        self._instance = instance
        self._resolve = resolve
        self._task: asyncio.Task[None] | None = None

    def note(self, reply: bytes | None) -> None:
        """Take the result of a lookup into account."""
        if _is_unanswered(reply):
            if self._task is None or self._task.done():
                self._task = asyncio.ensure_future(self._watch())
        elif reply and not is_failure(reply):
            self.stop()

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            self._task = None
            self._instance.report_resolvers(are_silent=False)

    async def _watch(self) -> None:
        are_silent = True
        while are_silent:
            are_silent = _is_unanswered(await self._resolve(secrets.token_bytes(2) + _ROOT_SERVERS))
            self._instance.report_resolvers(are_silent=are_silent)
            # Pause after an answer too, so that a client cannot cause many questions.
            await asyncio.sleep(INTERVAL)


def _is_unanswered(reply: bytes | None) -> bool:
    """Check for silence or SERVFAIL. A resolver that refuses a name still works for others."""
    return reply is None or is_server_failure(reply)
