"""Read the state of the Open vSwitch database and ovs-vswitchd for `vswitchctl doctor`."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from vswitchctl.drivers.ovsdb.ovs_locations import start_remedy
from vswitchctl.drivers.ovsdb.select import Row, as_list, select
from vswitchctl.drivers.processes.program_files import ProgramRecord
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.host_facts import BridgeFact, MirrorFact, SwitchFacts
from vswitchctl.model.state.resources import OWNER_KEY, Owner, parse_owner
from vswitchctl.runtime.time_scale import scaled

REPLY_TIMEOUT = scaled(3.0)
"""The timeout in seconds for a reply from Open vSwitch. It is short because a user is waiting."""

COLUMNS = {
    "Open_vSwitch": ("ovs_version", "other_config", "external_ids", "manager_options", "dpdk_initialized"),
    "Bridge": ("name", "datapath_type", "fail_mode", "controller", "external_ids", "mirrors"),
    "Controller": ("_uuid", "target", "external_ids"),
    "Manager": ("_uuid", "target"),
}

MIRROR_COLUMNS = {
    "Bridge": ("name", "external_ids", "mirrors", "ports"),
    "Port": ("_uuid", "name", "external_ids"),
    "Mirror": (
        "_uuid", "name", "output_port", "output_vlan", "select_all", "select_src_port", "select_dst_port",
    ),
}  # fmt: skip
"""The OVSDB columns that are needed to check port mirrors.

The Port table can be large, so these columns are read only if a managed bridge has a mirror.
"""


def switch_facts(remote: str, rundir: Path, vswitchd_error: str = "") -> SwitchFacts:
    """Read the state of Open vSwitch. Connection errors are stored in the result and not raised.

    With `vswitchd_error`, ovs-vswitchd is known to be stopped, and is not asked again.
    """
    connections = None
    if not vswitchd_error:
        try:
            connections = _read_conntrack_usage(Unixctl(rundir, REPLY_TIMEOUT))
        except Unreachable as error:
            vswitchd_error = error.message
    try:
        tables = select(remote, "Open_vSwitch", COLUMNS, REPLY_TIMEOUT)
        has_mirrors = any(row["mirrors"] and _owner(row) for row in tables["Bridge"])
        mirrors = tuple(_read_mirrors(remote)) if has_mirrors else ()
    except Unreachable as error:
        return SwitchFacts(
            remote,
            unknown=error.message,
            vswitchd=vswitchd_error,
            start=start_remedy(remote),
            connections=connections,
        )
    root: Row = next(iter(tables["Open_vSwitch"]), {})
    config = root.get("other_config", {})
    ids = root.get("external_ids", {})
    return SwitchFacts(
        remote=remote,
        vswitchd=vswitchd_error,
        start=start_remedy(remote),
        version=_optional_text(root.get("ovs_version", "")),
        hardware_offload=config.get("hw-offload") == "true",
        dpdk=bool(root.get("dpdk_initialized")),
        managers=_resolve_targets(root.get("manager_options", []), tables["Manager"]),
        ovn=ids.get("ovn-remote", ""),
        bridges=tuple(_parse_bridge(row, tables["Controller"]) for row in tables["Bridge"]),
        connections=connections,
        mirrors=mirrors,
        replaced_file=_find_replaced_file(rundir),
    )


def _find_replaced_file(rundir: Path) -> str:
    """Return a program or library of the private Open vSwitch that an update has replaced, or ''.

    Only the processes that vswitchctl started have a record. The system restarts its own Open vSwitch.
    """
    for program in ("ovsdb-server", "ovs-vswitchd"):
        record = ProgramRecord(rundir / f"{program}.pid")
        if record.file.exists():
            replaced_file = record.find_replaced_file(program)
            if replaced_file:
                return replaced_file
    return ""


def _read_mirrors(remote: str) -> Iterator[MirrorFact]:
    """Yield the mirrors of the managed bridges. Raise Unreachable if the database does not reply."""
    tables = select(remote, "Open_vSwitch", MIRROR_COLUMNS, REPLY_TIMEOUT)
    all_ports = {row["_uuid"]: row for row in tables["Port"]}
    mirrors = {row["_uuid"]: row for row in tables["Mirror"]}
    for bridge in filter(_is_managed, tables["Bridge"]):
        ports = {uuid: all_ports[uuid] for uuid in as_list(bridge["ports"])}
        for uuid in as_list(bridge["mirrors"]):
            mirror = mirrors[uuid]
            # Open vSwitch ignores an output port that belongs to another bridge, and ignores the output
            # VLAN of a mirror that names an output port. See mirror_configure() in vswitchd/bridge.c.
            output = ports.get(_optional_text(mirror["output_port"]))
            outputs_to_vlan = mirror["output_vlan"] and not mirror["output_port"]
            yield MirrorFact(
                bridge["name"],
                uuid,
                mirror["name"],
                output_port=output["name"] if output else "",
                output_owner=_owner(output) if output else None,
                output_vlan=mirror["output_vlan"] if outputs_to_vlan else None,
                selects_packets=bool(
                    mirror["select_all"] or mirror["select_src_port"] or mirror["select_dst_port"]
                ),
                bridge_has_our_ports=any(_is_managed(port) for port in ports.values()),
            )


def _is_managed(row: Row) -> bool:
    return _owner(row) is not None


def _owner(row: Row) -> Owner | None:
    return parse_owner(row["external_ids"].get(OWNER_KEY, ""))


def _read_conntrack_usage(appctl: Unixctl) -> tuple[int, int] | None:
    """Return the number of conntrack entries in the userspace datapath, and the table's limit.

    Return None if the switch has no userspace datapath.
    """
    try:
        used = int(appctl("dpctl/ct-get-nconns", "netdev@ovs-netdev"))
        maximum = int(appctl("dpctl/ct-get-maxconns", "netdev@ovs-netdev"))
    except UserError, ValueError:
        return None
    return used, maximum


def _parse_bridge(row: Row, controllers: list[Row]) -> BridgeFact:
    foreign = [controller for controller in controllers if _owner(controller) is None]
    targets = _resolve_targets(row["controller"], foreign)
    return BridgeFact(
        row["name"], _owner(row), row["datapath_type"], _optional_text(row["fail_mode"]), targets
    )


def _resolve_targets(references: Any, rows: list[Row]) -> tuple[str, ...]:
    uuids = set(as_list(references))
    return tuple(sorted(row["target"] for row in rows if row["_uuid"] in uuids))


def _optional_text(value: Any) -> str:
    """Return the value of an optional OVSDB column as a string, or '' if the column is empty."""
    return "" if value == [] else str(value)
