"""Let the trace of one packet stand for those that differ only in bits of the port that no table has read.

The megaflow of a trace has every bit on which its result depends, because the datapath caches it under that
match (xlate_actions in ofproto/ofproto-dpif-xlate.c).
"""

from collections import defaultdict
from collections.abc import Hashable, Sequence

from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.path_choice import PathChoice
from vswitchctl.diagnostics.verification.sample import SampledPacket


class ProvenPorts:
    """Remembers the test packets that have passed, each with the paths that it has taken."""

    def __init__(self, expectations: Expectations) -> None:
        self._expectations = expectations
        self._passed = defaultdict[Hashable, list[tuple[int, PathChoice]]](list)

    def order(self, packets: Sequence[SampledPacket]) -> list[SampledPacket]:
        """Put the first packet of each family before all others, so that it ends before they begin."""
        firsts = {self._family(packet): packet for packet in reversed(packets)}
        return sorted(packets, key=lambda packet: firsts[self._family(packet)] != packet)

    def add(self, packet: SampledPacket, paths: PathChoice) -> None:
        port = self._expectations.traffic[packet.traffic].port
        self._passed[self._family(packet), paths.hashes is None].append((port, paths))

    def find(self, packet: SampledPacket, paths: PathChoice) -> PathChoice | None:
        """Return the paths of a packet that stands for this one, if it was traced on as many."""
        port = self._expectations.traffic[packet.traffic].port
        for other_port, taken in self._passed[self._family(packet), paths.hashes is None]:
            if not (port ^ other_port) & taken.port_bits:
                return taken
        return None

    def _family(self, packet: SampledPacket) -> Hashable:
        """Return the same value for the packets that differ only in their port, and have the same verdict."""
        traffic = self._expectations.traffic[packet.traffic]
        verdict = self._expectations.verdicts(packet.source, packet.to)[packet.traffic]
        if traffic.way or verdict.is_relayed:  # The model chooses the addresses of such a packet.
            return packet
        return packet.source, packet.to, traffic.version, traffic.protocol, verdict
