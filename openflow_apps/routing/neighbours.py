"""Build the flows that set a routed packet's destination MAC address, like static ARP entries."""

from collections.abc import Iterable, Iterator
from functools import cache

from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import Neighbour, SwitchRouter
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import set_field
from vswitchctl.pipeline.app import Part, Parts
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.registers import NETWORK
from vswitchctl.pipeline.tables import NEIGHBOUR, NEXT

DECLARED = 100
"""The flow priority in table `neighbour` for IP addresses that are listed in the topology."""

_FAMILIES = {4: (f.ETH_TYPE_IPV4, f.IPV4_DST), 6: (f.ETH_TYPE_IPV6, f.IPV6_DST)}


@cache
def _neighbour_template(version: int, length: int | None) -> Template:
    """Return the template for one address, or for a subnet with this prefix length."""
    eth_type, destination = _FAMILIES[version]
    host_bits = 0 if length is None else destination.bits - length
    mask = (destination.full >> host_bits) << host_bits
    match: Match = {NETWORK: Var("network"), f.ETH_TYPE: eth_type, destination: (Var("address"), mask)}
    return Template(NEIGHBOUR, DECLARED, match, [set_field(f.ETH_DST, Var("mac"))], goto=NEXT)


def neighbour_parts(routers: Iterable[SwitchRouter]) -> Parts:
    """Return one separately cached flow for each static ARP or IPv6 neighbour entry of the routers."""
    return Parts(tuple(*router.neighbours for router in routers), _neighbour_part)


def _neighbour_part(entry: Neighbour) -> Part:
    return Part((entry.tag, entry.version, entry.address), (entry,), _neighbour_flows)


def _neighbour_flows(entry: Neighbour) -> Iterator[Flow]:
    yield _neighbour_template(entry.version, entry.length)(
        cookie(entry.owner), network=entry.tag, address=entry.address, mac=entry.mac
    )
