"""Limit each tenant's rate of packet-ins (packet copies that the switch sends to the daemon).

The limit drops only the copies, never the original packets.
"""

from collections.abc import Iterator, Mapping, Set

from vswitchctl.model.entity_id import Section
from vswitchctl.model.flow import Flow
from vswitchctl.model.meter import PACKET_IN_SLOT, Meter, meter_id
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import Switch, SwitchNetwork
from vswitchctl.pipeline import meters
from vswitchctl.pipeline.app import Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import flow
from vswitchctl.pipeline.punt import send_in_share
from vswitchctl.pipeline.registers import NETWORK, ROUTED_FROM
from vswitchctl.pipeline.tables import PUNT

# The flow priorities in table punt, which limits each tenant's rate of packet-ins.
# A routed packet counts against the tenant of its source network.
BY_SENDER = 110
BY_NETWORK = 100
DEFAULT = 0


# A tenant's maximum number of packet-ins per second, and the burst size.
# Linux limits ICMP messages to the same values (icmp_msgs_per_sec and icmp_msgs_burst in
# Documentation/networking/ip-sysctl.rst).
MAX_TENANT_RATE = 1000
BURST = 50


# A bridge's total rate of packet-ins per second, and the minimum rate for each tenant.
# The total rate is divided equally among the tenants of the bridge.
BRIDGE_RATE = 4000
MIN_TENANT_RATE = 100


def share_parts(switch: Switch) -> Iterator[Part]:
    """Yield the flows that limit each tenant's packet-ins. A bridge without ACLs or routers needs none."""
    if not _sends_packet_ins(switch):
        return
    # Packet-ins for inbound NAT traffic count against the rate limit of the receiving tenant.
    routed_tags = {network.tag for router in switch.routers for network in router.networks}
    routed_tags -= {nat.tag for nat in switch.nats}
    tenants = {network.tag: network.tenant for network in switch.networks}
    yield Part("shares", (switch.owner, tenants, routed_tags, _meter_ids(switch.networks)), _share_flows)


def _share_flows(
    owner: Owner, tenants: Mapping[int, str], routed_tags: Set[int], meter_ids: Mapping[str, int]
) -> Iterator[Flow]:
    flow_cookie = cookie(owner)
    yield flow(PUNT, DEFAULT, {}, [send_in_share()], cookie=flow_cookie)
    for tag, tenant in tenants.items():
        actions = [send_in_share(tenant, meter_ids[tenant])]
        yield flow(PUNT, BY_NETWORK, {NETWORK: tag}, actions, cookie=flow_cookie)
        if tag in routed_tags:
            yield flow(PUNT, BY_SENDER, {ROUTED_FROM: tag}, actions, cookie=flow_cookie)


def share_meters(switch: Switch) -> Iterator[Meter]:
    """Return one meter for each tenant that has a network on the bridge."""
    meter_ids = _meter_ids(switch.networks) if _sends_packet_ins(switch) else {}
    for tenant, identifier in meter_ids.items():
        equal_share = BRIDGE_RATE // len(meter_ids)
        rate = max(MIN_TENANT_RATE, min(MAX_TENANT_RATE, equal_share))
        owner = Owner(switch.owner.topology, Section.TENANTS.id(tenant))
        yield Meter(identifier, meters.packets(rate, BURST), owner)


def _sends_packet_ins(switch: Switch) -> bool:
    return bool(switch.routers or switch.next_hops) or any(port.acl is not None for port in switch.ports)


def _meter_ids(networks: tuple[SwitchNetwork, ...]) -> dict[str, int]:
    """Return the ID of each tenant's packet-in meter, by tenant name.

    The ID is derived from the lowest tag among the tenant's networks.
    """
    meter_ids: dict[str, int] = {}
    for network in sorted(networks, key=lambda network: network.tag):
        meter_ids.setdefault(network.tenant, meter_id(network.tag, PACKET_IN_SLOT))
    return meter_ids
