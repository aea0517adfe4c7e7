"""Read and write the bond settings of a port in the Open vSwitch database.

See "Bonding Configuration" and "Link Aggregation Control" in ovs-vswitchd.conf.db(5).
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from vswitchctl.drivers.ovsdb.port_qos import optional_value
from vswitchctl.model.state.bond import BondMember, BondState
from vswitchctl.model.state.resources import BondSpec
from vswitchctl.runtime.differences import without_keys

LACP: Final = {"lacp-time": "fast", "lacp-fallback-ab": "true"}
"""The LACP settings of a bond, stored in Port.other_config.

The LACP partner must send a message every second, and times out after three seconds. If the partner does not
support LACP, the bond keeps working in active-backup mode.
"""


def set_bond(row: Any, bond: BondSpec | None) -> None:
    """Write the bond settings to a Port row, or clear them if `bond` is None."""
    uses_lacp = bond is not None and bond.lacp != "off"
    other_settings = without_keys(row.other_config, LACP)
    wanted = {**other_settings, **(LACP if uses_lacp else {})}
    if row.other_config != wanted:
        row.other_config = wanted
    for column, value in (("bond_mode", bond and bond.mode), ("lacp", bond and bond.lacp)):
        values = [value] if value else []
        if getattr(row, column) != values:
            setattr(row, column, values)


def parse_bond(row: Any, interfaces: Sequence[Any]) -> BondSpec | None:
    """Return the bond settings of a Port row, or None if the port is not a bond.

    A port counts as a bond if its name differs from the names of all its interfaces.
    """
    names = {interface.name for interface in interfaces}
    if row.name in names:
        return None
    lacp = optional_value(row.lacp) or "off"
    has_lacp_settings = lacp == "off" or LACP.items() <= row.other_config.items()
    # If the LACP settings are incomplete, report an empty mode, so that the port gets repaired.
    return BondSpec(
        tuple(sorted(names)), optional_value(row.bond_mode) or "", lacp if has_lacp_settings else ""
    )


def bond_state(row: Any, interfaces: Sequence[Any], bond: BondSpec) -> BondState:
    """Return the state of a bond and its member interfaces, as ovs-vswitchd reports it.

    ovs-vswitchd identifies the active interface by its MAC address.
    """
    active = optional_value(row.bond_active_slave)
    by_name = {interface.name: interface for interface in interfaces}
    members = []
    active_name = ""
    for name in bond.members:
        interface = by_name[name]
        is_up = optional_value(interface.link_state) == "up"
        has_partner = None if bond.lacp == "off" else bool(optional_value(interface.lacp_current))
        members.append(BondMember(name, is_up, has_partner))
        if active and not active_name and optional_value(interface.mac_in_use) == active:
            active_name = name
    return BondState(bond.mode, tuple(members), active_name)


def link_down_status(interfaces: Iterable[Any]) -> bool | None:
    """Return True if a port's link is down, and False if its network device does not exist.

    Devices are often missing just after boot. Return None if the port is up or its state is unknown.
    """
    states = {optional_value(interface.link_state) for interface in interfaces}
    if "up" in states:
        return None
    if "down" in states:
        return True
    # Open vSwitch reports the port number -1 for a device that it cannot open.
    is_missing = any(optional_value(interface.ofport) == -1 for interface in interfaces)
    return False if is_missing else None
