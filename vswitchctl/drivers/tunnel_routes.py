"""Manage the tunnel routes of the userspace datapath.

Tunnels need routes through a bridge, but the kernel's routes point to a NIC. This module adds the routes to
ovs-vswitchd, which forgets them when it restarts.

Always end an update by adding a route. Deleting a route breaks the bridge's tunnels until a route is added
(rt_entry_delete__ and ovs_router_insert__ in lib/ovs-router.c).

An underlay bridge must have no kernel routes, not even a local route. ovs-vswitchd would delete and reload
them whenever any device changes (route_table_reset in lib/route-table.c).
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence

from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.changes import Change, Failure
from vswitchctl.model.state.resources import RouteSpec

MAX_ATTEMPTS = 3
"""A route command is attempted at most this many times.

ovs-vswitchd refuses a route through a bridge until its main loop has noticed the bridge's address.
"""

_ROUTE = re.compile(r"User: (\S+) (?:MARK \d+ )?dev (\S+)(?: GW (\S+))? SRC ")
"""This pattern matches a user-added route in the output of ovs/route/show (lib/ovs-router.c)."""

# The empty third group stands for the gateway, so that both patterns have the same groups.
_LOCAL_ROUTE = re.compile(r"Cached: (?!fe80:)(\S+) dev (\S+)() SRC \S+ local")
"""This pattern matches the kernel's local routes in `ovs/route/show`, except link-local routes."""


class TunnelRoutes:
    """Reads and changes the tunnel routes of each bridge in ovs-vswitchd. The class is thread-safe."""

    def __init__(self, appctl: Unixctl) -> None:
        self._appctl = appctl

    def read(self) -> Mapping[str, frozenset[RouteSpec]]:
        """Return the routes in ovs-vswitchd by device. The result is empty if it does not reply.

        The kernel's local routes are included, so that the caller can detect unwanted ones.
        """
        try:
            lines = self._appctl("ovs/route/show").splitlines()
        except Unreachable:
            return {}
        by_device = defaultdict[str, set[RouteSpec]](set)
        for line in lines:
            match = _ROUTE.match(line) or _LOCAL_ROUTE.match(line)
            if match:
                to, device, via = match.groups(default="")
                by_device[device].add(RouteSpec(to, via))
        return {device: frozenset(routes) for device, routes in by_device.items()}

    def apply(self, changes: Sequence[Change]) -> list[Failure]:
        """Add and delete routes until each underlay bridge has its desired routes. Return the failures."""
        failures = []
        for change in changes:
            reason = self._apply(change)
            if reason:
                failures.append(Failure(change, reason))
        return failures

    def _apply(self, change: Change) -> str:
        """Apply the route changes of one bridge. Return an error message, or '' on success."""
        wanted = frozenset[RouteSpec]() if change.desired is None else change.desired.routes
        observed_routes = frozenset[RouteSpec]() if change.observed is None else change.observed.routes
        stale = {route.to for route in observed_routes} - {route.to for route in wanted}
        deleting: list[Sequence[str]] = [("ovs/route/del", to) for to in sorted(stale)]
        # If no route is missing, add an existing one again, because an update must end with an addition.
        to_add = sorted(wanted - observed_routes, key=str) or sorted(wanted, key=str)[:1]
        adding = []
        for route in to_add:
            gateway = [route.via] if route.via else []
            adding.append(("ovs/route/add", route.to, str(change.key), *gateway))
        if not adding:
            return self._run(deleting)
        # Let ovs-vswitchd notice deleted kernel routes before adding new routes.
        # ovs-vswitchd reads kernel changes between control connections (vswitchd/ovs-vswitchd.c).
        # Always open two connections, even if the first only runs the harmless 'version' command.
        reason = self._run(deleting or [("version",)])
        if reason:
            return reason
        return self._run(adding)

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
            first_command, first_error = refused[0]
            arguments = first_command[1:]
            reason = f"{first_error} ({' '.join(arguments)})"
        return reason


def _is_failure(answer: str | UserError) -> bool:
    """Return whether a route command failed. Deleting a missing route is not a failure."""
    return isinstance(answer, UserError) and not str(answer).endswith("Not found")
