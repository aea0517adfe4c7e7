"""Find the bridges and the hosts of a running Mininet."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.drivers.netlink.whole_stack import Stack, read_stack
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.drivers.ovsdb.select import Row, as_list, select
from vswitchctl.model.state.resources import OWNER_KEY

_SHELL_MARK: Final = b"mininet:"
"""A node's shell has this word and the node's name as its last argument (Node.startShell of Mininet 2.3)."""

_COLUMNS: Final = {
    "Bridge": ("name", "ports", "controller", "datapath_id", "datapath_type", "external_ids"),
    "Controller": ("_uuid", "target"),
    "Port": ("_uuid", "interfaces"),
    "Interface": ("_uuid", "name", "type", "ofport"),
}


class Switch(NamedTuple):
    """`ports` has the OpenFlow numbers of the plain devices, and so no patch port, tunnel or bond."""

    dpid: int
    datapath: str
    controllers: list[str]
    ports: dict[str, int]
    has_patch_ports: bool


class Host(NamedTuple):
    name: str
    namespace: Path
    stack: Stack


def read_switches(remote: str) -> dict[str, Switch]:
    """Return the running bridges that vswitchctl has not created. Raises Unreachable."""
    tables = select(remote, "Open_vSwitch", _COLUMNS)
    rows = {row["_uuid"]: row for row in (*tables["Controller"], *tables["Port"], *tables["Interface"])}
    switches = {}
    for bridge in tables["Bridge"]:
        if OWNER_KEY in bridge["external_ids"] or not bridge["datapath_id"]:
            continue
        targets = [rows[uuid]["target"] for uuid in as_list(bridge["controller"])]
        interfaces = [_list_interfaces(rows[uuid], rows) for uuid in as_list(bridge["ports"])]
        switches[bridge["name"]] = Switch(
            dpid=int(bridge["datapath_id"], 16),
            datapath=bridge["datapath_type"] or "system",
            controllers=sorted(target for target in targets if not target.startswith("p")),  # Not passive.
            ports=_number_plain_ports(interfaces),
            has_patch_ports=any(first["type"] == "patch" for first, *_ in interfaces),
        )
    return switches


def _list_interfaces(port: Row, rows: dict[str, Row]) -> list[Row]:
    return [rows[uuid] for uuid in as_list(port["interfaces"])]


def _number_plain_ports(interfaces_of_ports: list[list[Row]]) -> dict[str, int]:
    ports = {}
    for interface, *others in interfaces_of_ports:
        number = interface["ofport"] or 0
        if not others and interface["type"] in ("", "system") and number > 0:
            ports[interface["name"]] = number
    return ports


def read_hosts() -> list[Host]:
    """Return the nodes that have a network namespace of their own. Two Mininets can use a name twice."""
    seen = {Path("/proc/self/ns/net").stat().st_ino}
    hosts = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # The process has ended.
            last_argument = (process / "cmdline").read_bytes().rstrip(b"\0").rpartition(b"\0")[2]
            namespace = process / "ns/net"
            if not last_argument.startswith(_SHELL_MARK) or namespace.stat().st_ino in seen:
                continue
            seen.add(namespace.stat().st_ino)  # A subshell has the same arguments.
            name = os.fsdecode(last_argument.removeprefix(_SHELL_MARK))
            hosts.append(Host(name, namespace, run_in_namespace(str(namespace), read_stack)))
    return hosts
