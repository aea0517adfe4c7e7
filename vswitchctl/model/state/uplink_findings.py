"""These types describe what the probes on a physical LAN have shown about the uplinks of its hosts."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

ALL_NETWORKS: Final = "*"


class MissedUplink(NamedTuple):
    """The report that `uplink` does not reply in a network, although the LAN works for the uplink `witness`.

    With `ALL_NETWORKS`, the uplink replies in none, and the LAN works for the witness in at least one.
    """

    witness: str
    uplink: str
    network: str

    def as_ends(self) -> tuple[str, str]:
        """Return the two ends under which the report is stored among the failed links.

        They are in ascending order, unlike a hold's ends, and name no link, because no name has a space.
        """
        return self.witness, f"{self.witness} misses {self.uplink} {self.network}"

    @classmethod
    def from_ends(cls, a: str, b: str) -> MissedUplink | None:
        """Return the report that is stored under two ends, or None if they stand for something else."""
        match b.split(" "):
            case [witness, "misses", uplink, network] if witness == a:
                return cls(witness, uplink, network)
            case _:
                return None


@dataclass(frozen=True, slots=True)
class UplinkFinding:
    """The conclusions from the probes through one local uplink.

    - `silent` lists the networks in which this uplink is at fault.
    - `missed` lists the uplinks of other hosts that seem to be at fault.
    """

    silent: frozenset[str] = frozenset()
    missed: frozenset[MissedUplink] = frozenset()


UplinkFindings = Mapping[str, Mapping[str, UplinkFinding]]
"""The findings by topology and by local uplink. An uplink without any is left out."""
