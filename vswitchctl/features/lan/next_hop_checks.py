"""Check whether the next hops on a LAN reply to an uplink, without disturbing a booting router.

The request comes from a link-local address, because the uplink may only be able to send, and the gateway's
address would then attract traffic. Some routers ignore such a sender, and reply only to an ARP probe from
0.0.0.0. A machine gives up its address if it receives one while it checks that address at boot (RFC 5227
section 2.1.1), so a probe is the last resort.
"""

import time
from collections.abc import Collection
from math import inf
from typing import Final, Protocol

PROBE_PAUSE: Final = 60.0
"""The seconds after an unanswered ARP probe until the next one (RATE_LIMIT_INTERVAL in RFC 5227)."""

Hop = tuple[str, bytes]
"""A network and the IP address of a next hop."""


class Ask(Protocol):
    def __call__(self, hops: Collection[Hop], /, *, as_probe: bool) -> dict[Hop, bool]:
        """Return whether each next hop has replied. One without a result is omitted."""


class NextHopChecks:
    """Remembers which requests the next hops of one uplink answer."""

    def __init__(self) -> None:
        self._answer_requests = set[Hop]()
        self._paused_until: dict[Hop, float] = {}

    def check(self, hops: Collection[Hop], ask: Ask) -> dict[Hop, bool]:
        """Return whether each of the next hops replies. One without a result is omitted."""
        replies = ask(hops, as_probe=False)
        self._answer_requests.update(hop for hop, has_replied in replies.items() if has_replied)
        # A pause ends with the fault, so that the next one is judged by a fresh probe.
        self._paused_until = {hop: until for hop, until in self._paused_until.items() if hop in hops}
        now = time.monotonic()
        doubtful = [hop for hop in replies if self._needs_probe(hop, now)]
        if doubtful:
            for hop, has_replied in ask(doubtful, as_probe=True).items():
                replies[hop] = has_replied
                if not has_replied:
                    self._paused_until[hop] = now + PROBE_PAUSE
        return replies

    def _needs_probe(self, hop: Hop, now: float) -> bool:
        _, address = hop
        is_ipv4 = len(address) == 4
        return is_ipv4 and hop not in self._answer_requests and self._paused_until.get(hop, -inf) <= now
