"""The compiled data about links between bridges that may fail."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from vswitchctl.model.state.owner import Owner

BFD_MAC: Final = "03:76:73:62:66:64"
"""The destination of the BFD frames on veth links. No NIC can have it, because it is a group address."""


class LinkDrops(NamedTuple):
    """The frames that a bridge drops. `held` has the OpenFlow port and the owner of each held link."""

    has_bfd: bool
    held: tuple[tuple[int, Owner], ...]


class Trees(NamedTuple):
    """The links of each network's spanning tree, and the failed links that the trees avoid.

    `main_links` has the number of the parallel link that the trees use between two bridges.
    """

    failed: frozenset[tuple[str, str]]
    by_network: Mapping[str, frozenset[tuple[str, str]]]
    main_links: Mapping[tuple[str, str], int]
