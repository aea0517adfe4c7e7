"""Count each endpoint's traffic with the outside, in two tables whose flows do not forward.

The QoS tables call them with `resubmit`, and then continue. Their flows have no actions, which a dump shows
as `drop`, and exist only if the topology has an uplink, a Linux bridge or a router with an outside network.

OpenFlow cannot match "any address but these". The inside addresses are therefore caught by flows of a higher
priority, so that only the rest reaches the flow whose counter is read:

    qos_from --> outside_from:  a tenant's network and an inside address?  yes: ends here, uncounted
                                any other packet of this port              its counter is the result

Besides the tenant's subnets, the unspecified, loopback, link-local, multicast and broadcast addresses count
as inside. Table outside_to does the same for the source address of unicast frames. A flood has few lookups to
spare, so broadcasts and multicasts skip it.
"""

from collections.abc import Iterable, Iterator
from ipaddress import ip_network

from openflow_apps.acl.rules import FAMILIES
from vswitchctl.model.flow import Flow
from vswitchctl.model.meter import Meter, counter_id
from vswitchctl.model.state.owner import Owner
from vswitchctl.model.switch import Switch, SwitchPort
from vswitchctl.pipeline import meters
from vswitchctl.pipeline.actions import conjunction
from vswitchctl.pipeline.cookies import OUTSIDE_RULES, cookie
from vswitchctl.pipeline.encode import Match, Template, flow
from vswitchctl.pipeline.fields import CONJ_ID, ETH_TYPE, IN_PORT, IPV4_DST, IPV4_SRC, IPV6_DST, IPV6_SRC
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import OUTSIDE_FROM, OUTSIDE_TO

INSIDE = 110
OUTSIDE = 100
METERED = 101
"""A flow of the same priority would inherit the counters of this one, which include a limit's drops."""

_NO_LIMIT = meters.packets(10**9, 10**9)

_PEERS = {OUTSIDE_FROM: {4: IPV4_DST, 6: IPV6_DST}, OUTSIDE_TO: {4: IPV4_SRC, 6: IPV6_SRC}}


def inside_flows(owner: Owner, tags: list[int], subnets: Iterable[str]) -> Iterator[Flow]:
    """Keep the traffic between the networks of one tenant and its inside subnets from being counted.

    Tenants can have the same subnet, so each has its own priority and conjunctive match (ovs-fields(7)).
    """
    number = tags[0]
    priority = INSIDE + number
    own = cookie(owner)
    for table, peers in _PEERS.items():
        yield flow(table, priority, {CONJ_ID: number}, cookie=own)
        for tag in tags:
            yield flow(table, priority, {NETWORK: tag}, [conjunction(number, 1, 2)], cookie=own)
        for subnet in map(ip_network, subnets):
            prefix = int(subnet.network_address), int(subnet.netmask)
            match: Match = {ETH_TYPE: FAMILIES[subnet.version], peers[subnet.version]: prefix}
            yield flow(table, priority, match, [conjunction(number, 2, 2)], cookie=own)


def counted_versions(switch: Switch, port: SwitchPort) -> Iterable[int]:
    inside = switch.features.get("inside")
    return inside.versions.get(port.interface.network, ()) if inside and port.interface else ()


def counting_meters(port: SwitchPort) -> dict[str, Meter]:
    """Return the meter that counts in place of the flows, for each direction in which the port has a limit.

    Open vSwitch credits a packet to every flow of its path, even if a limit drops it. A meter counts in the
    datapath, and so only what reaches it (dp_netdev_run_meter in lib/dpif-netdev.c).
    """
    limits = port.limits
    if limits is None:
        return {}
    holder = limits.nic or limits
    is_limited = {"in": limits.limits_to, "out": bool(limits.rate_from or limits.packets_from)}
    return {
        direction: Meter(counter_id(holder.number, direction), _NO_LIMIT, holder.owner)
        for direction in is_limited
        if is_limited[direction]
    }


def counting_flows(port: SwitchPort, versions: Iterable[int]) -> Iterator[Flow]:
    counters = counting_meters(port)
    for version in versions:
        for direction, table, port_field in (("out", OUTSIDE_FROM, IN_PORT), ("in", OUTSIDE_TO, OUT_PORT)):
            match: Match = {port_field: port.ofport, ETH_TYPE: FAMILIES[version]}
            if direction in counters:
                yield Template(table, METERED, match, meter=counters[direction].id)(cookie(port.owner))
            else:
                yield Template(table, OUTSIDE, match)(cookie(port.owner, OUTSIDE_RULES[direction, version]))
