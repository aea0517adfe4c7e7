"""Limit the ARP and ND requests that routers flood, so that a VM which scans a subnet cannot flood a LAN."""

from collections import Counter, OrderedDict

from vswitchctl.pipeline.ip import version_of
from vswitchctl.pipeline.punt import Opcode, PacketIn
from vswitchctl.pipeline.registers import NETWORK, NEXT_HOP_MAC, NEXT_HOP_WORDS
from vswitchctl.pipeline.tables import FLOATING_KNOWN

REQUEST_INTERVAL = 1.0
"""The minimum time in seconds between ARP requests for one address (RFC 1122 section 2.3.2.1)."""

MAX_REQUESTS = 64
"""The maximum number of ARP requests per second for one tenant on one bridge.

Requests for known neighbours and for unknown neighbours are counted separately.
"""

Budget = tuple[str, bytes, int]
"""The key under which ARP requests are counted for rate limiting.

The key consists of the bridge, the tenant, and whether the target's MAC address is already known. A subnet
scan asks for unknown addresses, so it cannot use up the quota for refreshing existing ARP entries.
"""


def asks_whole_network(packet: PacketIn) -> bool:
    """Check whether the daemon would flood a request for an address that the packet's sender has chosen."""
    is_inside = packet.opcode == Opcode.NEXT_HOP and packet.table == FLOATING_KNOWN.id
    return is_inside or packet.opcode == Opcode.OUTER_NEIGHBOUR


class ArpLimit:
    """Limits the number of ARP requests per second. The class is not thread-safe."""

    def __init__(self) -> None:
        # The time of each recent request, oldest first, by (budget, network, target address).
        self._sent = OrderedDict[tuple[Budget, int, tuple[int, ...]], float]()
        self._used = Counter[Budget]()
        self.exhausted: dict[tuple[str, int], float] = {}
        """When the limit last refused a request, by the bridge and the tag of the network that it was for."""

    def admit(self, packet: PacketIn, now: float) -> bool:
        """Return whether the rate limit allows sending an ARP request for this packet.

        An allowed request counts towards the limit.
        """
        # Forget the requests that are older than the interval, so that they no longer count.
        while self._sent and next(iter(self._sent.values())) <= now - REQUEST_INTERVAL:
            (budget, _, _), _ = self._sent.popitem(last=False)
            self._used[budget] -= 1
            if not self._used[budget]:
                del self._used[budget]
        budget = packet.bridge, packet.share, packet.register(NEXT_HOP_MAC)
        words = NEXT_HOP_WORDS if version_of(packet.data) == 6 else NEXT_HOP_WORDS[:1]
        request = budget, packet.register(NETWORK), tuple(map(packet.register, words))
        if request in self._sent:
            return False
        if self._used[budget] >= MAX_REQUESTS:
            self.exhausted[packet.bridge, packet.register(NETWORK)] = now
            return False
        self._sent[request] = now
        self._used[budget] += 1
        return True
