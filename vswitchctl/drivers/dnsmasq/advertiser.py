"""Send each client of a network with a divided subnet its own router advertisements (RFC 8273).

An advertisement always has everything, because dhcpcd deprecates a prefix that its router's next one lacks.
Nothing is therefore sent to all clients at once, and dnsmasq is silent in such a network.

Each bridge's service advertises to the clients of all hosts, and the switch delivers only the local frames.
They all say the same, so a migration needs no step. The keeper does this, so it outlasts the daemon.
"""

import asyncio
import logging
import random
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final, NamedTuple

from vswitchctl.drivers.dnsmasq import request_filter as frames
from vswitchctl.drivers.dnsmasq.advertisement_packets import (
    AUTONOMOUS,
    ON_LINK,
    ROUTER_SOLICITATION,
    Prefix,
    advertisement,
)
from vswitchctl.drivers.dnsmasq.client_sockets import ClientSockets
from vswitchctl.drivers.dnsmasq.instance import Instance
from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netns import NETNS_DIR, enter
from vswitchctl.model.state.advertisements import AdvertisedRouter, parse_clients, parse_router

LOG = logging.getLogger(__name__)

INTERVAL: Final = (200.0, 400.0)
"""The seconds between two rounds. A client can miss three before its route ends (RFC 4861 section 6.2.1)."""

REPEATS: Final = 3
REPEAT_INTERVAL: Final = 3.0
"""A change is announced several times, because the client's flows may not be there yet."""

FRAME_INTERVAL: Final = 0.002
"""A round pauses for so many seconds after each frame, so that it overflows no queue of the switch."""

MAX_STRANGERS: Final = 1000
"""So many undeclared MAC addresses stay in the rounds after they have solicited. They get no prefix."""

SOLICITATIONS: Final = (
    *frames.require(bpf.LOAD_HALF, frames.ETHERTYPE, frames.IPV6),
    *frames.require(bpf.LOAD_BYTE, frames.IPV6_NEXT_HEADER, socket.IPPROTO_ICMPV6),
    *frames.require(bpf.LOAD_BYTE, frames.IPV6_PAYLOAD, ROUTER_SOLICITATION),
)


class _Client(NamedTuple):
    """The own prefixes of a client, and those that it had before."""

    prefixes: list[str]
    withdrawn: list[str]


_STRANGER: Final = _Client([], [])


class Advertiser:
    """Sends the router advertisements of one service, in answer to solicitations and in rounds."""

    def __init__(self, instance: Instance) -> None:
        self._instance = instance
        self._text = ""
        self._router: AdvertisedRouter | None = None
        self._is_leaving = False
        self._withdrawn_subnets: list[str] = []
        self._clients: dict[str, _Client] = {}
        self._strangers: dict[str, None] = {}
        self._repeats: dict[str, int] = {}
        """How often each client is yet to be told of a change."""
        self._changed = asyncio.Event()
        self._namespace_inode = 0
        self._sockets: ClientSockets | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._last_errno: int | None = None

    async def follow(self) -> None:
        """Read the file again, and move to a replaced namespace. Raises OSError or UserError."""
        self._read()
        inode = (NETNS_DIR / self._instance.namespace).stat().st_ino
        if inode != self._namespace_inode:
            await self.close()
            with ThreadPoolExecutor(1) as thread:  # The thread stays in the namespace.
                sockets = thread.submit(_open_sockets, self._instance.namespace).result()
            self._sockets = sockets
            self._namespace_inode = inode
            self._tasks = [asyncio.create_task(job(sockets)) for job in (self._answer, self._announce)]

    async def close(self) -> None:
        if self._sockets is None:
            return
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)
        self._sockets.close()
        self._sockets = None
        self._namespace_inode = 0

    def _read(self) -> None:
        text = self._instance.advertisements
        if text == self._text:
            return
        self._text = text
        router = parse_router(text)
        listed = parse_clients(text)
        self._is_leaving = router is None
        if router is None and self._router is not None:
            # Only the prefixes remain to be withdrawn. The default route stays if dnsmasq takes over.
            lifetime = self._instance.router_lifetime
            router = self._router._replace(lifetime=lifetime, subnets=[], servers=[], search=[])
            listed = {mac: [] for mac in self._clients}
        is_new_router = router != self._router
        if is_new_router and router is not None and self._router is not None:
            self._withdrawn_subnets = _find_withdrawn(
                self._router.subnets, router.subnets, self._withdrawn_subnets
            )
        self._router = router
        self._update_clients(listed, tell_all=is_new_router)
        self._changed.set()

    def _update_clients(self, listed: dict[str, list[str]], *, tell_all: bool) -> None:
        clients = {}
        for mac, prefixes in listed.items():
            client = self._clients.get(mac)
            if client is None or client.prefixes != prefixes:
                former = client or _STRANGER
                client = _Client(prefixes, _find_withdrawn(former.prefixes, prefixes, former.withdrawn))
                self._repeats[mac] = REPEATS
            clients[mac] = client
        self._clients = clients
        if tell_all:
            self._repeats = dict.fromkeys((*clients, *self._strangers), REPEATS)

    async def _answer(self, sockets: ClientSockets) -> None:
        while True:
            sender, _ = await sockets.receive()
            mac = sender.hex(":")
            if self._is_leaving:
                continue
            if mac not in self._clients:
                self._strangers.pop(mac, None)
                self._strangers[mac] = None
                if len(self._strangers) > MAX_STRANGERS:
                    del self._strangers[next(iter(self._strangers))]
            self._send(sockets, mac)

    async def _announce(self, sockets: ClientSockets) -> None:
        clock = asyncio.get_running_loop().time
        next_round = clock() + random.uniform(*INTERVAL)  # noqa: S311  # This only spreads the load.
        while True:
            self._changed.clear()
            due = dict.fromkeys(self._repeats)
            self._repeats = {mac: left - 1 for mac, left in self._repeats.items() if left > 1}
            if clock() >= next_round:
                next_round = clock() + random.uniform(*INTERVAL)  # noqa: S311
                if not self._is_leaving:
                    due |= dict.fromkeys(self._clients) | self._strangers
            for mac in due:
                self._send(sockets, mac)
                await asyncio.sleep(FRAME_INTERVAL)
            with suppress(TimeoutError):
                async with asyncio.timeout(REPEAT_INTERVAL if self._repeats else next_round - clock()):
                    await self._changed.wait()

    def _send(self, sockets: ClientSockets, mac: str) -> None:
        client = self._clients.get(mac, _STRANGER)
        if self._router is None:
            return
        current = _with_flags(self._router.subnets, client.prefixes)
        withdrawn = _with_flags(self._withdrawn_subnets, client.withdrawn)
        packet = advertisement(self._router, current, withdrawn)
        try:
            sockets.send(bytes.fromhex(mac.replace(":", "")), frames.IPV6, packet)
        except OSError as error:
            if error.errno != self._last_errno:  # A round would repeat the warning for each client.
                LOG.warning("cannot send a router advertisement in %s: %s", self._instance.owner, error)
            self._last_errno = error.errno
        else:
            self._last_errno = None


def _find_withdrawn(before: list[str], now: list[str], earlier: list[str]) -> list[str]:
    """Return the prefixes that a change ends, or else the earlier ones, which a client may have missed."""
    ended = [prefix for prefix in before if prefix not in now]
    return ended or [prefix for prefix in earlier if prefix not in now]


def _with_flags(subnets: list[str], own: list[str]) -> list[Prefix]:
    return [*(Prefix(text, ON_LINK) for text in subnets), *(Prefix(text, AUTONOMOUS) for text in own)]


def _open_sockets(namespace: str) -> ClientSockets:
    enter(namespace)
    return ClientSockets(SOLICITATIONS)
