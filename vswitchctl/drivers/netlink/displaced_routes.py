"""Find the routes of another program that a node's routes outrank or collide with."""

import socket
import sys
from collections.abc import Collection, Iterator
from contextlib import closing
from functools import partial
from typing import Final, NamedTuple

from pyroute2.netlink import rtnl

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import ROUTE, RT_TABLE_MAIN, RTA, RTN_UNICAST
from vswitchctl.drivers.netlink.parse import attributes, route_spec
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.model.concerns import Concern, concerning
from vswitchctl.model.state.resources import RouteSpec

_OUR_METRIC: Final[dict[int, int]] = {socket.AF_INET: 0, socket.AF_INET6: 1024}
"""The metric of a route that is added without one (IP6_RT_PRIO_USER in linux/ipv6_route.h)."""


class DisplacedRoute(NamedTuple):
    """A namespace's own route, which has the destination of one of the node's routes and a higher metric."""

    namespace: str
    own: RouteSpec

    @property
    def is_default(self) -> bool:
        return self.own.to.endswith("/0")

    @property
    def concern(self) -> Concern:
        return concerning("route", self.own.to, self.own.via)

    @property
    def reason(self) -> str:
        route = "default route" if self.is_default else f"route to {self.own.to}"
        via = f" via {self.own.via}" if self.own.via else ""
        return f"the node's route displaces the {route}{via} that namespace '{self.namespace}' has of its own"

    @property
    def remedy(self) -> str:
        change = "set 'default_route: false' on the node" if self.is_default else "remove the node's route"
        return f"to keep that route in use, {change}"


def find_displaced_routes(namespace: str, ours: Collection[RouteSpec]) -> list[DisplacedRoute]:
    """Return the routes of a named namespace that lose their traffic to `ours`. Raises ApplyError."""
    if not ours:
        return []
    try:
        channel = run_in_namespace(namespace, partial(Channel, 0))
    except OSError:  # The namespace has gone, which another check reports.
        return []
    with closing(channel):
        bodies = channel.dump(rtnl.RTM_GETROUTE)
    destinations = {route.to for route in ours}
    return [
        DisplacedRoute(namespace, route)
        for route, extra_metric in _main_routes(bodies)
        if extra_metric > 0 and route.to in destinations and route not in ours
    ]


def read_routes_with_our_metric(channel: Channel) -> set[RouteSpec]:
    """Return the routes beside which the kernel refuses one of ours to the same destination."""
    routes = _main_routes(channel.dump(rtnl.RTM_GETROUTE))
    return {route for route, extra_metric in routes if extra_metric == 0}


def _main_routes(bodies: Collection[bytes]) -> Iterator[tuple[RouteSpec, int]]:
    """Yield each route of the main table, with the amount by which its metric exceeds ours."""
    for body in bodies:
        family, length, _, _, table, _, _, kind, _ = ROUTE.unpack_from(body)
        if family not in _OUR_METRIC or table != RT_TABLE_MAIN or kind != RTN_UNICAST:
            continue
        fields = attributes(body, ROUTE.size)
        metric = int.from_bytes(fields.get(RTA["RTA_PRIORITY"], b""), sys.byteorder)
        yield route_spec(family, length, fields), metric - _OUR_METRIC[family]
