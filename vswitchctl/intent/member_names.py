"""Rank the VMs that share a name in a network. The reference NETWORK/DOMAIN matches the first VM.

The order is stored in `Member.name_rank`, so it is the same on all hosts and survives a restart. The order
depends neither on clocks nor on the age of a VM. A renamed VM ranks after the VMs that already have its new
name.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final

from vswitchctl.model.state.members import JoiningNic, Member

MAX_NAME_RANK: Final = 1 << 62
"""Ranks from other hosts are capped at this value, because a host can write any 64-bit integer."""


def _name_of(nic: JoiningNic) -> tuple[str, str]:
    return nic.network, nic.exact_name or nic.name


class NameRanks:
    """Ranks the VMs that share a name, for the NIC reports that one host writes in one topology."""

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
        """Return the rank of a NIC's VM among the VMs with the same name.

        A VM keeps its position in the order until it is renamed.
        """
        ranks = self._ranks[_name_of(nic)]
        other_ranks = [rank for domain, rank in ranks.items() if domain != nic.domain]
        own_rank = ranks.get(nic.domain)
        if own_rank is None:
            own_rank = min(max(other_ranks, default=-1), MAX_NAME_RANK) + 1
        elif all(rank > own_rank for rank in other_ranks):
            # The first VM takes rank 0, because no host can write a lower rank. If two VMs have the same
            # rank, the database locks decide which VM gets the name.
            own_rank = 0
        ranks[nic.domain] = own_rank
        return own_rank
