"""Count each endpoint's traffic with the outside, in two tables whose flows have no actions."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_network

from vswitchctl.model.flow import Flow
from vswitchctl.model.state.owner import Owner
from vswitchctl.model.switch import SwitchPort
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.cookies import OUTSIDE_RULES, cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.registers import OUT_PORT
from vswitchctl.pipeline.tables import OUTSIDE_FROM, OUTSIDE_TO

INSIDE = 110
OUTSIDE = 100

_IP = {4: f.ETH_TYPE_IPV4, 6: f.ETH_TYPE_IPV6}
_PEERS = {
    4: {OUTSIDE_FROM: f.IPV4_DST, OUTSIDE_TO: f.IPV4_SRC},
    6: {OUTSIDE_FROM: f.IPV6_DST, OUTSIDE_TO: f.IPV6_SRC},
}
_COUNT = {
    "out": Template(OUTSIDE_FROM, OUTSIDE, {f.IN_PORT: Var("port"), f.ETH_TYPE: Var("ip")}),
    "in": Template(OUTSIDE_TO, OUTSIDE, {OUT_PORT: Var("port"), f.ETH_TYPE: Var("ip")}),
}


def inside_flows(owner: Owner, subnets: tuple[str, ...]) -> Iterator[Flow]:
    for subnet in map(ip_network, subnets):
        prefix = int(subnet.network_address), int(subnet.netmask)
        for table, peer in _PEERS[subnet.version].items():
            match: Match = {f.ETH_TYPE: _IP[subnet.version], peer: prefix}
            yield flow(table, INSIDE, match, cookie=cookie(owner))


def counting_flows(port: SwitchPort, versions: tuple[int, ...]) -> Iterator[Flow]:
    for direction, template in _COUNT.items():
        for version in versions:
            rule = OUTSIDE_RULES[direction, version]
            yield template(cookie(port.owner, rule), port=port.ofport, ip=_IP[version])
