"""Choose the equal paths over which `verify` traces a packet."""

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from itertools import cycle
from random import Random

from vswitchctl.diagnostics.tracing.equal_paths import Hashes, trace_equal_paths
from vswitchctl.diagnostics.tracing.path import Walker
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.diagnostics.verification.batches import TraceGenerator

HASH_VARIANTS = 61
"""The packets take turns with this many sets of hashes. A prime keeps the turns apart from other patterns."""

HASH_BITS = 16


@dataclass
class PathChoice:
    """The one path that `hashes` select for a check, or all equal paths if it is None.

    `has_skipped_paths` becomes true if a packet of the check had another path. `port_bits` has the bits of
    the transport ports on which any of its traces depends.
    """

    hashes: Hashes | None = None
    has_skipped_paths: bool = False
    port_bits: int = 0

    def trace(
        self, create_walker: Callable[[Hashes], Walker], bridge: str, port: int
    ) -> TraceGenerator[list[Walk]]:
        if self.hashes is None:
            walks = yield from trace_equal_paths(create_walker, bridge, port)
        else:
            walks = [(yield from create_walker(self.hashes).asking(bridge, port))]
            self.has_skipped_paths |= bool(walks[0].choices)
        for walk in walks:
            self.port_bits |= walk.port_bits
        return walks


def vary_single_paths(bridges: Collection[str]) -> Iterator[PathChoice]:
    """Yield endless choices of one path, which spread over the links and are the same in every run."""
    random = Random(0)  # noqa: S311  # The hashes are not secret.
    variants = []
    for _ in range(HASH_VARIANTS):
        variants.append({bridge: random.getrandbits(HASH_BITS) for bridge in sorted(bridges)})
    return map(PathChoice, cycle(variants))
