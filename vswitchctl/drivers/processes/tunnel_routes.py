"""Open vSwitch's own routes to remote tunnel endpoints (VTEPs), which a userspace datapath uses.

ovs-vswitchd keeps them only in memory, so a restart loses them. It also copies the kernel's routes, but those
lead out of the underlay device, for the kernel's own traffic, and not out of a bridge.

Whenever any device of the host changes, ovs-vswitchd deletes its copies and makes them again
(route_table_reset, lib/route-table.c). A device stops being a tunnel endpoint with any deleted route, and is
one again with the next added route (rt_entry_delete__, ovs_router_insert__, lib/ovs-router.c). A datapath
flow that is revalidated in between drops incoming tunnel packets until the next revalidation. So a bridge
must have no route in the kernel, not even the local route of its address, and the last command for it must
add a route.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence

from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.changes import Change, Failure
from vswitchctl.model.state.resources import RouteSpec

TRIES = 3
"""Maximum attempts: ovs-vswitchd refuses a route out of a bridge until its main loop has seen its address."""

_ROUTE = re.compile(r"User: (\S+) (?:MARK \d+ )?dev (\S+)(?: GW (\S+))? SRC ")
"""A line of ovs/route/show for a route that was added by a command: lib/ovs-router.c."""

_LOCAL_ROUTE = re.compile(r"Cached: (?!fe80:)(\S+) dev (\S+)() SRC \S+ local")
"""The same for the copy of a local route, except that of a link-local address."""


class TunnelRoutes:
    """Routes by the bridge that they lead out of. Thread-safe."""

    def __init__(self, appctl: Unixctl) -> None:
        self._appctl = appctl

    def read(self) -> Mapping[str, frozenset[RouteSpec]]:
        """Device -> its routes; none if ovs-vswitchd does not answer, since then it has no tunnels either.

        Local routes are among them, so that a bridge with one differs from the desired state.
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
        """Add and delete the routes of each underlay, as desired."""
        return [Failure(change, reason) for change in changes if (reason := self._apply(change))]

    def _apply(self, change: Change) -> str:
        """Apply one change; the reason of a failure, or ''."""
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
        # After an answer, the main loop reads the kernel's changes before it accepts another connection
        # (vswitchd/ovs-vswitchd.c). So the copy of a deleted local route is gone before a route is added.
        return self._run(deleting or [("version",)]) or self._run(adding)

    def _run(self, commands: Sequence[Sequence[str]]) -> str:
        """Run commands on one connection, and again those that fail; the reason of a failure, or ''."""
        reason = ""
        for _ in range(TRIES):
            try:
                answers = self._appctl.many(commands) if commands else []
            except Unreachable as error:
                return str(error)
            refused = [
                (command, answer) for command, answer in zip(commands, answers, strict=True) if _wrong(answer)
            ]
            if not refused:
                return ""
            commands = [command for command, _ in refused]
            reason = f"{refused[0][1]} ({' '.join(commands[0][1:])})"
        return reason


def _wrong(answer: str | UserError) -> bool:
    """Whether a command failed; deleting a missing route does not count."""
    return isinstance(answer, UserError) and not str(answer).endswith("Not found")
