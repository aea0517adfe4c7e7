"""Facts of Open vSwitch's database and daemon, for `vswitchctl doctor`. Read once."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from vswitchctl.drivers.ovsdb.place import start_remedy
from vswitchctl.drivers.ovsdb.select import Row, many, select
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.host_facts import BridgeFact, SwitchFacts
from vswitchctl.model.state import OWNER_KEY, parse_owner
from vswitchctl.time_scale import scaled

SECONDS = scaled(3.0)
"""A person waits for the answer, and it is there at once or not at all."""

COLUMNS = {
    "Open_vSwitch": ("ovs_version", "other_config", "external_ids", "manager_options", "dpdk_initialized"),
    "Bridge": ("name", "datapath_type", "fail_mode", "controller", "external_ids"),
    "Controller": ("_uuid", "target"),
    "Manager": ("_uuid", "target"),
}


def switch_facts(remote: str, rundir: Path) -> SwitchFacts:
    """Raises nothing: the facts name what does not answer."""
    appctl = Unixctl(rundir, SECONDS)
    vswitchd, connections = "", None
    try:
        appctl("version")
        connections = _connections(appctl)
    except (Unreachable, UserError) as error:
        vswitchd = error.message
    try:
        tables = select(remote, "Open_vSwitch", COLUMNS, SECONDS)
    except Unreachable as error:
        return SwitchFacts(
            remote, error.message, vswitchd, start=start_remedy(remote), connections=connections
        )
    root: Row = next(iter(tables["Open_vSwitch"]), {})
    config, ids = root.get("other_config", {}), root.get("external_ids", {})
    return SwitchFacts(
        remote=remote,
        vswitchd=vswitchd,
        start=start_remedy(remote),
        version=_text(root.get("ovs_version", "")),
        hardware_offload=config.get("hw-offload") == "true",
        dpdk=bool(root.get("dpdk_initialized")),
        managers=_targets(root.get("manager_options", []), tables["Manager"]),
        ovn=ids.get("ovn-remote", ""),
        bridges=tuple(_bridge(row, tables["Controller"]) for row in tables["Bridge"]),
        connections=connections,
    )


def _connections(appctl: Unixctl) -> tuple[int, int] | None:
    """Entries of the userspace datapath's table and its limit; None without such a datapath."""
    try:
        used, maximum = (
            int(appctl(f"dpctl/ct-get-{name}", "netdev@ovs-netdev")) for name in ("nconns", "maxconns")
        )
    except (UserError, ValueError):
        return None
    return used, maximum


def _bridge(row: Row, controllers: list[Row]) -> BridgeFact:
    owner = parse_owner(row["external_ids"].get(OWNER_KEY, ""))
    targets = _targets(row["controller"], controllers)
    return BridgeFact(row["name"], owner, row["datapath_type"], _text(row["fail_mode"]), targets)


def _targets(references: Any, rows: list[Row]) -> tuple[str, ...]:
    wanted = set(many(references))
    return tuple(sorted(row["target"] for row in rows if row["_uuid"] in wanted))


def _text(value: Any) -> str:
    """Of an optional column."""
    return "" if value == [] else str(value)
