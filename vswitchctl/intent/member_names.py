"""Rank the domains that have the same name in a network. NETWORK/DOMAIN matches the first domain.

The order is stored in `Member.name_rank`, so all hosts agree on the order and it survives a restart. The
order depends neither on clocks nor on the age of a VM. A renamed domain ranks after the domains that already
have its new name.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final

from vswitchctl.model.state.members import JoiningNic, Member

MAX_NAME_RANK: Final = 1 << 62
"""The limit for a rank that is computed from another host's row, which may hold any 64-bit integer."""


def _name_of(nic: JoiningNic) -> tuple[str, str]:
    return nic.network, nic.exact_name or nic.name


class NameRanks:
    """Computes the ranks for the rows that one host is about to write in one topology."""

    def __init__(
        self, host: str, reported: Collection[Member], known: Iterable[Member], nics: Iterable[JoiningNic]
    ) -> None:
        """Read the existing ranks.

        `reported` contains the rows of all hosts in order of precedence. `known` contains former rows of this
        host's NICs. `nics` contains the NICs that this host reports now.
        """
        current = {(nic.domain, _name_of(nic)) for nic in nics}
        self._ranks = defaultdict[tuple[str, str], dict[str, int]](dict)
        for row in reported:
            name = _name_of(row.nic)
            if row.host != host or (row.domain, name) in current:
                self._ranks[name].setdefault(row.domain, row.name_rank)
        for row in known:
            name = _name_of(row.nic)
            if (row.domain, name) in current:
                self._ranks[name].setdefault(row.domain, row.name_rank)

    def rank(self, nic: JoiningNic) -> int:
        """Return the rank of a NIC's domain. A domain keeps its position in the order until it is renamed."""
        ranks = self._ranks[_name_of(nic)]
        others = [rank for domain, rank in ranks.items() if domain != nic.domain]
        own = ranks.get(nic.domain)
        if own is None:
            own = min(max(others, default=-1), MAX_NAME_RANK) + 1
        elif all(rank > own for rank in others):
            # No host can write a rank below 0, and the locks decide between equal ranks.
            own = 0
        ranks[nic.domain] = own
        return own
