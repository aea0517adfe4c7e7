"""Manage the tunnel routes of the userspace datapath.

Tunnels need routes through a bridge, but the kernel's routes point to a NIC. This module adds the routes to
ovs-vswitchd, which forgets them when it restarts.

Always end an update by adding a route. Deleting a route breaks the bridge's tunnels until a route is added
(rt_entry_delete__ and ovs_router_insert__ in lib/ovs-router.c).

An underlay bridge must have no kernel routes, not even a local route. ovs-vswitchd would delete and reload
them whenever any device changes (route_table_reset in lib/route-table.c).

Since release 3.7, ovs-vswitchd follows the host's routing rules, which may lead past these routes
(ovs_router_lookup in lib/ovs-router.c). Each tunnel address therefore gets a rule that comes before them.
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from ipaddress import ip_interface

from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.changes import Change, Failure
from vswitchctl.model.state.resources import RouteSpec, UnderlaySpec

MAX_ATTEMPTS = 3
"""A route command is attempted at most this many times.

ovs-vswitchd refuses a route through a bridge until its main loop has noticed the bridge's address.
"""

_ROUTE = re.compile(r"User: (\S+) (?:MARK \d+ )?dev (\S+)(?: GW (\S+))? SRC (\S+)")
"""This pattern matches a user-added route in the output of ovs/route/show (lib/ovs-router.c)."""

# The empty third group stands for the gateway, so that both patterns have the same groups.
_LOCAL_ROUTE = re.compile(r"Cached: (?!fe80:)(\S+) dev (\S+)() SRC (\S+) local")
"""This pattern matches the kernel's local routes in `ovs/route/show`, except link-local routes."""

_RULE = re.compile(r"^User: 1: from (\S+) lookup main$", re.MULTILINE)
"""This pattern matches the rule of a tunnel address in the output of ovs/route/rule/show."""

_SHOW_RULES = ("ovs/route/rule/show",), ("ovs/route/rule/show", "-6")


class TunnelRoutes:
    """Reads and changes the tunnel routes of each bridge in ovs-vswitchd. The class is thread-safe."""

    def __init__(self, appctl: Unixctl) -> None:
        self._appctl = appctl

    def read(self) -> Mapping[str, frozenset[RouteSpec]]:
        """Return the routes in ovs-vswitchd by device. The result is empty if it does not reply.

        The kernel's local routes are included, so that the caller can detect unwanted ones. A route
        counts as missing until its source address has a rule.
        """
        try:
            routes, *rules = self._appctl.many([("ovs/route/show",), *_SHOW_RULES])
        except Unreachable:
            return {}
        if isinstance(routes, UserError):
            raise routes
        ruled = _parse_rules(rules)
        by_device = defaultdict[str, set[RouteSpec]](set)
        for line in routes.splitlines():
            match = _ROUTE.match(line) or _LOCAL_ROUTE.match(line)
            if not match:
                continue
            to, device, via, source = match.groups(default="")
            if ruled is None or source in ruled or match.re is _LOCAL_ROUTE:
                by_device[device].add(RouteSpec(to, via))
        return {device: frozenset(routes) for device, routes in by_device.items()}

    def apply(self, changes: Sequence[Change]) -> list[Failure]:
        """Add and delete routes until each underlay bridge has its desired routes. Return the failures."""
        failures = []
        for change in changes:
            reason = self._set_rules(change) or self._apply(change)
            if reason:
                failures.append(Failure(change, reason))
        return failures

    def _set_rules(self, change: Change) -> str:
        """Give exactly the addresses of one bridge their rules. Return an error message, or '' on success.

        A new rule takes effect with the route that is added next.
        """
        try:
            ruled = _parse_rules(self._appctl.many(_SHOW_RULES))
        except Unreachable as error:
            return str(error)
        if ruled is None:
            return ""
        wanted = _addresses(change.desired)
        stale = (_addresses(change.observed) - wanted) & ruled
        commands = [_rule_command("del", address) for address in sorted(stale)]
        commands += [_rule_command("add", address) for address in sorted(wanted - ruled)]
        return self._run(commands)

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


def _parse_rules(replies: Sequence[str | UserError]) -> set[str] | None:
    """Return the addresses that have a rule, or None if this release of Open vSwitch knows no rules."""
    addresses = set[str]()
    for reply in replies:
        if isinstance(reply, UserError):
            return None
        addresses.update(_RULE.findall(reply))
    return addresses


def _addresses(spec: UnderlaySpec | None) -> set[str]:
    return set() if spec is None else {str(ip_interface(address).ip) for address in spec.addresses}


def _rule_command(action: str, address: str) -> Sequence[str]:
    return f"ovs/route/rule/{action}", f"from={address}", "prio=1", "table=main"


def _is_failure(answer: str | UserError) -> bool:
    """Return whether a route command failed. Deleting a missing route is not a failure."""
    return isinstance(answer, UserError) and not str(answer).endswith("Not found")
