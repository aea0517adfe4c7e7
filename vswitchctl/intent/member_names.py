"""Decide which VM a name refers to if several VMs in a network have the same name.

The first VM to use a name gets rank 0. A VM that joins with that name or is renamed to it gets a higher rank.
A reference such as 'red/web' means the VM 'web' with the lowest rank in the network 'red'.

Ranks are stored in `Member.name_rank` and do not depend on clocks. They are the same on all hosts and survive
a restart.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final

from vswitchctl.model.state.members import JoiningNic, Member

MAX_NAME_RANK: Final = 1 << 62
"""The upper limit for the rank that orders VMs with the same name.

The limit prevents an overflow, because a remote host can write any 64-bit integer as a rank.
"""


def _name_of(nic: JoiningNic) -> tuple[str, str]:
    return nic.network, nic.exact_name or nic.name


class NameRanks:
    """Ranks the VMs that have the same name in a network, so that the name refers to only one VM."""

    def __init__(
        self, host: str, reported: Collection[Member], known: Iterable[Member], nics: Iterable[JoiningNic]
    ) -> None:
        """Load the stored order of the VMs that have the same name.

        - `reported` holds the NIC records of all hosts, with the highest priority first.
        - `known` holds earlier records of this host's NICs.
        - `nics` holds this host's current NICs.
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
            # This VM ranks first, so lower its rank to 0 to keep other VMs from getting ahead of it.
            # If two VMs have the same rank, the database locks decide which VM gets the name.
            own_rank = 0
        ranks[nic.domain] = own_rank
        return own_rank
