"""Manage the routes in ovs-vswitchd that the userspace datapath uses to reach remote tunnel endpoints.

ovs-vswitchd keeps these routes only in memory, so a restart loses them. ovs-vswitchd also copies the kernel's
routes. Those copies cannot serve the tunnels, because they point to the underlay device and not to a bridge.

Whenever any device of the host changes, ovs-vswitchd deletes and recreates its copies (route_table_reset in
lib/route-table.c). Deleting any route of a device stops that device from terminating tunnels until the next
route is added (rt_entry_delete__ and ovs_router_insert__ in lib/ovs-router.c). A datapath flow that is
revalidated during this gap drops incoming tunnel packets until the next revalidation.

An underlay bridge must therefore have no route in the kernel, not even the local route of its address. For
the same reason, the last route command for a bridge must add a route.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence

from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.changes import Change, Failure
from vswitchctl.model.state.resources import RouteSpec

MAX_ATTEMPTS = 3
"""A route command is attempted at most this many times.

ovs-vswitchd refuses a route through a bridge until its main loop has noticed the bridge's address.
"""

_ROUTE = re.compile(r"User: (\S+) (?:MARK \d+ )?dev (\S+)(?: GW (\S+))? SRC ")
"""This pattern matches a user-added route in the output of ovs/route/show (lib/ovs-router.c)."""

_LOCAL_ROUTE = re.compile(r"Cached: (?!fe80:)(\S+) dev (\S+)() SRC \S+ local")
"""This pattern matches the kernel's local routes in `ovs/route/show`, except link-local routes."""


class TunnelRoutes:
    """Reads and changes the tunnel routes of each bridge in ovs-vswitchd. The class is thread-safe."""

    def __init__(self, appctl: Unixctl) -> None:
        self._appctl = appctl

    def read(self) -> Mapping[str, frozenset[RouteSpec]]:
        """Return the routes in ovs-vswitchd, grouped by output device.

        The result includes the kernel's local routes, so that the caller can detect an unwanted local route
        on a bridge. If ovs-vswitchd does not reply, assume that it is stopped and has no routes or tunnels.
        """
        try:
            lines = self._appctl("ovs/route/show").splitlines()
        except Unreachable:
            return {}
        by_device = defaultdict[str, set[RouteSpec]](set)
        matches = (_ROUTE.match(line) or _LOCAL_ROUTE.match(line) for line in lines)
        for to, bridge, via in (match.groups("") for match in matches if match):
            by_device[bridge].add(RouteSpec(to, via))
        return {bridge: frozenset(routes) for bridge, routes in by_device.items()}

    def apply(self, changes: Sequence[Change]) -> list[Failure]:
        """Add and delete routes until each underlay bridge has its desired routes. Return the failures."""
        return [Failure(change, reason) for change in changes if (reason := self._apply(change))]

    def _apply(self, change: Change) -> str:
        """Apply the route changes of one bridge. Return an error message, or '' on success."""
        wanted, observed_routes = (
            frozenset[RouteSpec]() if spec is None else spec.routes
            for spec in (change.desired, change.observed)
        )
        stale = {route.to for route in observed_routes} - {route.to for route in wanted}
        deleting: list[Sequence[str]] = [("ovs/route/del", to) for to in sorted(stale)]
        adding = [
            ("ovs/route/add", route.to, str(change.key), *([route.via] if route.via else []))
            for route in sorted(wanted - observed_routes, key=str) or sorted(wanted, key=str)[:1]
        ]
        if not adding:
            return self._run(deleting)
        # ovs-vswitchd must notice deleted kernel routes before any new route is added.
        # ovs-vswitchd reads the kernel's changes between two connections (vswitchd/ovs-vswitchd.c).
        # Always use two connections, and send 'version' on the first if there is nothing to delete.
        return self._run(deleting or [("version",)]) or self._run(adding)

    def _run(self, commands: Sequence[Sequence[str]]) -> str:
        """Run the commands and retry any that fail. Return an error message, or '' on success."""
        reason = ""
        for _ in range(MAX_ATTEMPTS):
            try:
                replies = self._appctl.many(commands) if commands else []
            except Unreachable as error:
                return str(error)
            refused = [
                (command, reply)
                for command, reply in zip(commands, replies, strict=True)
                if _is_failure(reply)
            ]
            if not refused:
                return ""
            commands = [command for command, _ in refused]
            reason = f"{refused[0][1]} ({' '.join(commands[0][1:])})"
        return reason


def _is_failure(answer: str | UserError) -> bool:
    """Return whether a route command failed. Deleting a missing route is not a failure."""
    return isinstance(answer, UserError) and not str(answer).endswith("Not found")
