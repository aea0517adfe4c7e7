"""Bonds of an owned port: ovs-vswitchd.conf.db(5), "Bonding Configuration" and "Link Aggregation Control"."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

from vswitchctl.drivers.ovsdb.port_qos import only
from vswitchctl.model.state.bond import BondMember, BondState
from vswitchctl.model.state.resources import BondSpec

LACP: Final = {"lacp-time": "fast", "lacp-fallback-ab": "true"}
"""Port.other_config with LACP: the other switch is asked for a message each second, and counts as lost after
three. One without LACP is sent to by a single member, as active-backup does; else it would get nothing."""


def set_bond(row: Any, bond: BondSpec | None) -> None:
    """Write the columns of a Port; none for a port that is no bond."""
    lacp = bond is not None and bond.lacp != "off"
    others = {key: value for key, value in row.other_config.items() if key not in LACP}
    wanted = {**others, **(LACP if lacp else {})}
    if row.other_config != wanted:
        row.other_config = wanted
    for column, value in (("bond_mode", bond and bond.mode), ("lacp", bond and bond.lacp)):
        values = [value] if value else []
        if getattr(row, column) != values:
            setattr(row, column, values)


def parse_bond(row: Any, interfaces: Sequence[Any]) -> BondSpec | None:
    """The bond of a Port; None for one with an interface of its own name."""
    names = {interface.name for interface in interfaces}
    if row.name in names:
        return None
    lacp = only(row.lacp) or "off"
    whole = lacp == "off" or LACP.items() <= row.other_config.items()
    return BondSpec(tuple(sorted(names)), only(row.bond_mode) or "", lacp if whole else "")


def bond_state(row: Any, interfaces: Sequence[Any], bond: BondSpec) -> BondState:
    """What ovs-vswitchd reports of a bond. It names the active member by its MAC address."""
    active = only(row.bond_active_slave)
    there = {interface.name: interface for interface in interfaces}
    return BondState(
        bond.mode,
        tuple(
            BondMember(
                name,
                only(there[name].link_state) == "up",
                None if bond.lacp == "off" else bool(only(there[name].lacp_current)),
            )
            for name in bond.members
        ),
        next((name for name in bond.members if active and only(there[name].mac_in_use) == active), ""),
    )


def without_link(interfaces: Iterable[Any]) -> bool | None:
    """See `ObservedOvs.down`, of a device or bond: None while one of its devices has a link.

    A device that is gone has no link state, and -1 as its number: it may come, as after a boot.
    """
    states = {only(one.link_state) for one in interfaces}
    if "up" in states:
        return None
    if "down" in states:
        return True
    return False if any(only(one.ofport) == -1 for one in interfaces) else None
