"""Find the bridges and the hosts of a running Mininet."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.drivers.netlink.whole_stack import Stack, read_stack
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.drivers.ovsdb.select import Row, as_list, select
from vswitchctl.model.state.resources import OWNER_KEY

RUN_DIRECTORY: Final = Path("/run/openvswitch")
"""Mininet's ovs-vsctl looks here, and a sandbox links it to its own Open vSwitch."""

_SHELL_MARK: Final = b"mininet:"
"""A node's shell has this word and the node's name as its last argument (Node.startShell of Mininet 2.3)."""

_COLUMNS: Final = {
    "Bridge": ("name", "ports", "controller", "datapath_id", "datapath_type", "external_ids", "protocols"),
    "Controller": ("_uuid", "target", "is_connected", "status"),
    "Port": ("_uuid", "interfaces"),
    "Interface": ("_uuid", "name", "type", "ofport"),
}


class Controller(NamedTuple):
    """`error` is the last one that the bridge has had with this controller, or ''."""

    address: str
    is_connected: bool
    error: str


class Switch(NamedTuple):
    """`ports` has the OpenFlow numbers of the plain devices, and so no patch port, tunnel or bond."""

    dpid: int
    datapath: str
    controllers: list[Controller]
    protocols: tuple[str, ...]
    ports: dict[str, int]
    has_patch_ports: bool


class Host(NamedTuple):
    name: str
    namespace: Path
    stack: Stack


def read_switches() -> dict[str, Switch]:
    """Return the running bridges that vswitchctl has not created. Raises Unreachable."""
    tables = select(f"unix:{RUN_DIRECTORY}/db.sock", "Open_vSwitch", _COLUMNS)
    rows = {row["_uuid"]: row for row in (*tables["Controller"], *tables["Port"], *tables["Interface"])}
    switches = {}
    for bridge in tables["Bridge"]:
        if OWNER_KEY in bridge["external_ids"] or not bridge["datapath_id"]:
            continue
        interfaces = [_list_interfaces(rows[uuid], rows) for uuid in as_list(bridge["ports"])]
        switches[bridge["name"]] = Switch(
            dpid=int(bridge["datapath_id"], 16),
            datapath=bridge["datapath_type"] or "system",
            controllers=_list_controllers(bridge, rows),
            protocols=tuple(as_list(bridge["protocols"])),
            ports=_number_plain_ports(interfaces),
            has_patch_ports=any(first["type"] == "patch" for first, *_ in interfaces),
        )
    return switches


def _list_controllers(bridge: Row, rows: dict[str, Row]) -> list[Controller]:
    controllers = []
    for uuid in as_list(bridge["controller"]):
        row = rows[uuid]
        if not row["target"].startswith("p"):  # A passive target only listens.
            error = row["status"].get("last_error", "")
            controllers.append(Controller(row["target"], row["is_connected"], error))
    return sorted(controllers)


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
    for name, process in _list_shells():
        with suppress(OSError):  # The process has ended.
            namespace = process / "ns/net"
            if namespace.stat().st_ino not in seen:  # A subshell has the same arguments.
                seen.add(namespace.stat().st_ino)
                hosts.append(Host(name, namespace, run_in_namespace(str(namespace), read_stack)))
    return hosts


def list_node_names() -> set[str]:
    return {name for name, _ in _list_shells()}


def _list_shells() -> Iterator[tuple[str, Path]]:
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # The process has ended.
            last_argument = (process / "cmdline").read_bytes().rstrip(b"\0").rpartition(b"\0")[2]
            if last_argument.startswith(_SHELL_MARK):
                yield os.fsdecode(last_argument.removeprefix(_SHELL_MARK)), process
