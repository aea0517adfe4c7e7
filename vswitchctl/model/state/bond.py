"""The observed state of a bond: its members, the active member and the LACP status."""

from typing import Final, NamedTuple

LACP_REMEDY: Final = (
    "put the ports of the physical switch into one link aggregation group with LACP, or choose a 'mode' "
    "without 'lacp' in the topology"
)
_LINK_REMEDY: Final = (
    "check the cable and the port of the physical switch, and use 'ip -br link' to check "
    "that the interface is up"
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
            status = self._describe_status(member)
            texts.append(f"{member.name} {status}" if status else member.name)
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
            return self._describe_down_members(down), _LINK_REMEDY
        no_lacp = [f"'{name}'" for name in self.without_partner]
        if no_lacp:
            return (
                f"the physical switch does not negotiate LACP on these bond members: {', '.join(no_lacp)}",
                LACP_REMEDY,
            )
        return None

    def _describe_down_members(self, quoted_names: list[str]) -> str:
        names = ", ".join(quoted_names)
        is_single = len(quoted_names) == 1
        state = f"bond member {names} is down" if is_single else f"bond members {names} are down"
        if len(quoted_names) == len(self.members):
            return f"{state}, and the bond carries no traffic"
        return f"{state}, and the other bond members carry all traffic"
