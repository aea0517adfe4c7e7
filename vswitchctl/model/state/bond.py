"""The state of a bond: its members, the one that is active, and what LACP found. No I/O."""

from __future__ import annotations

from typing import Final, NamedTuple

LACP_REMEDY: Final = (
    "put the ports of the physical switch into one link aggregation group with LACP, or choose a 'mode' "
    "without 'lacp' in the topology"
)


class BondMember(NamedTuple):
    """partner: whether the other switch answers to LACP there; None where the bond has none."""

    name: str
    up: bool
    partner: bool | None = None


class BondState(NamedTuple):
    """active: the member that receives broadcasts, and sends where the mode is active-backup; '' for none."""

    mode: str
    members: tuple[BondMember, ...]
    active: str = ""

    @property
    def text(self) -> str:
        """'wan0 active, wan1 down'."""
        return ", ".join(" ".join(filter(None, (one.name, self._word(one)))) for one in self.members)

    def _word(self, member: BondMember) -> str:
        if not member.up:
            return "down"
        if member.partner is False:
            return "without LACP"
        return "active" if member.name == self.active else ""

    @property
    def without_partner(self) -> tuple[str, ...]:
        """Return the members on which the physical switch does not negotiate LACP."""
        return tuple(member.name for member in self.members if member.partner is False)

    @property
    def fault(self) -> tuple[str, str] | None:
        """What is wrong, and the remedy; None where every member works."""
        down = [f"'{one.name}'" for one in self.members if not one.up]
        if down:
            left = (
                "the bond carries no traffic"
                if len(down) == len(self.members)
                else "the other bond members carry all traffic"
            )
            names = ", ".join(down)
            state = f"bond member {names} is down" if len(down) == 1 else f"bond members {names} are down"
            return (
                f"{state}, and {left}",
                (
                    "check the cable and the port of the physical switch, and use 'ip -br link' to check "
                    "that the interface is up"
                ),
            )
        silent = [f"'{name}'" for name in self.without_partner]
        if silent:
            return (
                f"the physical switch does not negotiate LACP on these bond members: {', '.join(silent)}",
                LACP_REMEDY,
            )
        return None
