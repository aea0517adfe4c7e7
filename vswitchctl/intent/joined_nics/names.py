"""Decide which VM a name refers to if several VMs in a network have the same name.

The VM that used the name first wins. To record this order, each VM gets a number called its rank. The first
VM has rank 0, and VMs that take the name later get higher ranks.

Ranks are stored in the database (`Member.name_rank`). They do not depend on clocks, are the same on all
hosts, and survive a restart.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final

from vswitchctl.model.state.joined_nics import JoinedNic, JoiningNic

MAX_NAME_RANK: Final = 1 << 62
"""The cap for `Member.name_rank`, which orders VMs that have the same name.

Another host could store the largest 64-bit integer. Without the cap, adding 1 would then overflow.
"""


def _name_of(nic: JoiningNic | JoinedNic) -> tuple[str, str]:
    return nic.network, nic.domain_name


class NameRanks:
    """Ranks the VMs that have the same name in a network, so that the name refers to only one VM."""

    def __init__(
        self,
        host: str,
        reported: Collection[JoinedNic],
        known: Iterable[JoinedNic],
        nics: Iterable[JoiningNic],
    ) -> None:
        """Load the stored order of the VMs that have the same name.

        - `reported` holds the NIC records of all hosts, with the highest priority first.
        - `known` holds earlier records of this host's NICs.
        - `nics` holds this host's current NICs.
        """
        current = {(nic.domain, _name_of(nic)) for nic in nics}
        self._ranks = defaultdict[tuple[str, str], dict[str, int]](dict)
        for row in reported:
            name = _name_of(row)
            if row.host != host or (row.domain, name) in current:
                self._ranks[name].setdefault(row.domain, row.name_rank)
        for row in known:
            name = _name_of(row)
            if (row.domain, name) in current:
                self._ranks[name].setdefault(row.domain, row.name_rank)

    def rank(self, nic: JoiningNic) -> int:
        """Return the rank of the VM to which `nic` belongs.

        If several VMs share a name, the name refers to the VM with the lowest rank. A VM keeps its place in
        this order until it is renamed.
        """
        ranks = self._ranks[_name_of(nic)]
        other_ranks = [rank for domain, rank in ranks.items() if domain != nic.domain]
        own_rank = ranks.get(nic.domain)
        if own_rank is None:
            own_rank = min(max(other_ranks, default=-1), MAX_NAME_RANK) + 1
        elif all(rank > own_rank for rank in other_ranks):
            # This VM had the name first, so give it rank 0, which no other VM can beat.
            # If two VMs have the same rank, the database locks decide which VM gets the name.
            own_rank = 0
        ranks[nic.domain] = own_rank
        return own_rank
