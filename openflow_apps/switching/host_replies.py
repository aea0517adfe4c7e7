"""The flows that return a reply through the host if the host has brought the request from another VM.

A DNAT rule of the host needs to see the replies, which br_netfilter ensures in a Linux bridge. See
`features/adoption/__init__.py`.

Table gateway learns a flow in table host_replies for each TCP or UDP packet that the host routes from the
subnet of an adopted libvirt network back into it. It also looks up all other IPv4 packets within that subnet
there. A learned flow matches the replies of one connection, and addresses them to the host's MAC address. A
second flow with the port 0 matches the fragments of UDP replies. A flow of lower priority sets
`served_by_host` for the other packets from the server's port to the same client, upon which table client_port
reads their destination port.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from ipaddress import IPv4Address

from vswitchctl.model.flow import Flow
from vswitchctl.model.state.adopted_networks import AdoptedHost, AdoptedNetwork
from vswitchctl.model.state.owner import Owner
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, copy_spec, encoded, learn, load, load_spec, move, resubmit
from vswitchctl.pipeline.app import Part
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import NETWORK, SCRATCH, SERVED_BY_HOST
from vswitchctl.pipeline.tables import CLIENT_PORT, GATEWAY, HOST_REPLIES, L2_LEARNING

# The priorities in table gateway, below all flows for a router.
FROM_HOST_ITSELF = 14
FROM_KNOWN_CLIENT = 13
FROM_OTHER_CLIENT = 12
FROM_LINK = 11
MAY_BE_REPLY = 10

# The priorities in table host_replies.
CONNECTION = 1
SERVICE = 0

MAX_FLOWS = 4096
"""The limit of learned flows for each NIC, and for all other addresses together."""

# The seconds for which a flow outlasts its traffic. The first two are from RFC 5382 and RFC 4787.
TCP_TIMEOUT = 7440
UDP_TIMEOUT = 120
CLOSED_TIMEOUT = 10

_PORTS = {f.PROTO_TCP: (f.TCP_SRC, f.TCP_DST), f.PROTO_UDP: (f.UDP_SRC, f.UDP_DST)}


def host_reply_parts(switch: Switch, network: AdoptedNetwork) -> Iterator[Part]:
    link = next((port.ofport for port in switch.ports if port.owner == network.link), None)
    if link is None or network.host is None:
        return
    yield Part(
        ("host replies", network.tag), (network.owner, network.tag, network.host, link), _network_flows
    )
    for port in switch.ports:
        if port.interface is not None and any(member.tag == network.tag for member in port.memberships):
            inputs = port.owner, network.tag, network.host, link, port.interface.bare_ips
            yield Part(("host replies", network.tag, port.ofport), inputs, _client_flows)


def _match_neighbours(tag: int, host: AdoptedHost) -> Match:
    return {NETWORK: tag, f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IPV4_SRC: host.subnet, f.IPV4_DST: host.subnet}


def _network_flows(owner: Owner, tag: int, host: AdoptedHost, link: int) -> Iterator[Flow]:
    mark = cookie(owner)
    neighbours = _match_neighbours(tag, host)
    from_link: Match = {**neighbours, f.IN_PORT: link}
    yield flow(
        GATEWAY, FROM_HOST_ITSELF, {**from_link, f.IPV4_SRC: host.address}, (), L2_LEARNING, cookie=mark
    )
    yield from _learning_flows(owner, FROM_OTHER_CLIENT, from_link, host)
    yield flow(GATEWAY, FROM_LINK, from_link, (), L2_LEARNING, cookie=mark)
    look_up = [resubmit(HOST_REPLIES), resubmit(CLIENT_PORT)]
    yield flow(GATEWAY, MAY_BE_REPLY, neighbours, look_up, L2_LEARNING, cookie=mark)
    # Reading the port makes it a part of the datapath's flow. A wider flow of a direct connection would carry
    # the first reply past a newly learned flow, because Open vSwitch revalidates too late.
    for protocol, (_, destination) in _PORTS.items():
        match: Match = {NETWORK: tag, SERVED_BY_HOST: 1, f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IP_PROTO: protocol}
        yield flow(CLIENT_PORT, 0, match, [move(destination, SCRATCH), load(SCRATCH, 0)], cookie=mark)


def _client_flows(
    owner: Owner, tag: int, host: AdoptedHost, link: int, addresses: Sequence[str]
) -> Iterator[Flow]:
    """Give a NIC its own cookie, and with it its own limit."""
    for address in addresses:
        if ":" not in address:
            match: Match = {
                **_match_neighbours(tag, host),
                f.IN_PORT: link,
                f.IPV4_SRC: int(IPv4Address(address)),
            }
            yield from _learning_flows(owner, FROM_KNOWN_CLIENT, match, host)


def _learning_flows(owner: Owner, priority: int, from_link: Match, host: AdoptedHost) -> Iterator[Flow]:
    for protocol in _PORTS:
        match: Match = {**from_link, f.ETH_SRC: host.mac, f.IP_PROTO: protocol}
        actions = list(_learn_replies(owner, host, protocol))
        yield flow(GATEWAY, priority, match, actions, L2_LEARNING, cookie=cookie(owner))


def encode_learning(owner: Owner, tag: int, host: AdoptedHost, protocol: int) -> bytes:
    """Return the actions of a packet-out that makes the switch learn from a request, and then drops it."""
    return encoded(load(NETWORK, tag), *_learn_replies(owner, host, protocol))


def _learn_replies(owner: Owner, host: AdoptedHost, protocol: int) -> Iterator[Action]:
    source, destination = _PORTS[protocol]
    replies = [
        copy_spec(NETWORK, NETWORK),
        copy_spec(f.ETH_TYPE_IPV4, f.ETH_TYPE),
        copy_spec(f.IPV4_DST, f.IPV4_SRC),
        copy_spec(f.IPV4_SRC, f.IPV4_DST),
        copy_spec(protocol, f.IP_PROTO),
    ]
    of_service = [*replies, copy_spec(destination, source)]
    to_host = load_spec(host.mac, f.ETH_DST)
    of_connection = [*of_service, copy_spec(source, destination), to_host]
    add = partial(learn, HOST_REPLIES, cookie=cookie(owner, LEARNED_RULE), limit=MAX_FLOWS)
    if protocol == f.PROTO_TCP:
        yield add(CONNECTION, of_connection, idle_timeout=TCP_TIMEOUT, fin_idle_timeout=CLOSED_TIMEOUT)
    else:
        yield add(CONNECTION, of_connection, idle_timeout=UDP_TIMEOUT)
        # A flow sees the port 0 in every fragment.
        of_fragments = [*replies, copy_spec(0, source), copy_spec(0, destination), to_host]
        yield add(CONNECTION, of_fragments, idle_timeout=UDP_TIMEOUT)
    timeout = TCP_TIMEOUT if protocol == f.PROTO_TCP else UDP_TIMEOUT
    yield add(SERVICE, [*of_service, load_spec(1, SERVED_BY_HOST)], hard_timeout=timeout)
