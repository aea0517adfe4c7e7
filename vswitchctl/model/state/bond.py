"""The observed state of a bond: its members, the active member and the LACP status."""

from __future__ import annotations

from typing import Final, NamedTuple

LACP_REMEDY: Final = (
    "put the ports of the physical switch into one link aggregation group with LACP, or choose a 'mode' "
    "without 'lacp' in the topology"
)


class BondMember(NamedTuple):
    """The state of one network device in a bond.

    `partner` is true if the physical switch negotiates LACP on the device, and None if the bond does not use
    LACP.
    """

    name: str
    up: bool
    partner: bool | None = None


class BondState(NamedTuple):
    """The mode of a bond and the state of its member NICs.

    `active` is the name of the bond's active member, if there is one.
    """

    mode: str
    members: tuple[BondMember, ...]
    active: str = ""

    @property
    def text(self) -> str:
        """Return a summary of the bond's members, such as 'wan0 active, wan1 down'."""
        texts = []
        for member in self.members:
            words = [member.name, self._describe_status(member)]
            texts.append(" ".join(word for word in words if word))
        return ", ".join(texts)

    def _describe_status(self, member: BondMember) -> str:
        if not member.up:
            return "down"
        if member.partner is False:
            return "without LACP"
        return "active" if member.name == self.active else ""

    @property
    def without_partner(self) -> tuple[str, ...]:
        """Return the NICs of the bond that have no LACP partner."""
        return tuple(member.name for member in self.members if member.partner is False)

    @property
    def fault(self) -> tuple[str, str] | None:
        """Return the bond's problem and a remedy, or None if every member works."""
        down = [f"'{member.name}'" for member in self.members if not member.up]
        if down:
            consequence = (
                "the bond carries no traffic"
                if len(down) == len(self.members)
                else "the other bond members carry all traffic"
            )
            names = ", ".join(down)
            state = f"bond member {names} is down" if len(down) == 1 else f"bond members {names} are down"
            return (
                f"{state}, and {consequence}",
                (
                    "check the cable and the port of the physical switch, and use 'ip -br link' to check "
                    "that the interface is up"
                ),
            )
        no_lacp = [f"'{name}'" for name in self.without_partner]
        if no_lacp:
            return (
                f"the physical switch does not negotiate LACP on these bond members: {', '.join(no_lacp)}",
                LACP_REMEDY,
            )
        return None
