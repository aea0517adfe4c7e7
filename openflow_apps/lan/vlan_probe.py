"""Probes that test whether a physical LAN carries a VLAN between two hosts.

The remote host's switch returns each probe without help from its daemon. Each uplink uses its own MAC
addresses for probes, so that physical switches see no MAC flapping.

The same addresses also ask for the next hops on the LAN. Endpoints can neither receive VLAN probes, nor forge
any reply.
"""

from collections.abc import Iterator
from typing import Final

from openflow_apps.icmp_arp_tcp_replies import build_address_request
from openflow_apps.lan.link_local import PROBING_SENDERS, probing_sender
from openflow_apps.lan.loop_probe import LOOPBACK
from vswitchctl import frames
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import VlanResponder
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import VID_PRESENT, encoded, in_port, move, output, set_field
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.fields import ETH_DST, ETH_SRC, ETH_TYPE, IN_PORT, VLAN_VID
from vswitchctl.pipeline.punt import Opcode, PacketOut, punt
from vswitchctl.pipeline.registers import OUT_PORT
from vswitchctl.pipeline.tables import CLASSIFY, OUTPUT
from vswitchctl.runtime.memo import function_cache

# The source MAC address prefixes of VLAN probes and of their replies.
# Both prefixes are locally administered. The remaining 32 bits of an address identify the uplink.
PROBER = 0x0E76 << 32
RESPONDER = 0x0E77 << 32


_PREFIX = 0xFFFF << 32
_BOTH_PREFIXES = 0xFFFE << 32

# The priorities of the flows that handle VLAN probes.
# - `OWN` is for probes addressed to this uplink.
# - `STRAY` is for probes addressed to a different uplink, which are dropped.
# - `FORGED` is for probes sent by endpoints, which are dropped.
OWN = 130
STRAY = 120
FORGED = 210


TOKEN_SIZE: Final = 8

_PAYLOAD: Final = b"\0\0\1\0\0\0vswitchctl: VLAN probe"
"""The payload of a VLAN probe.

The payload uses the Ethernet Configuration Testing Protocol. Its message type is "reply", so that other
devices on the LAN do not respond.
"""

_ARRIVING: Match = {IN_PORT: Var("port"), ETH_TYPE: LOOPBACK}
_ANY_PROBE: Match = {ETH_TYPE: LOOPBACK, ETH_DST: (PROBER, _BOTH_PREFIXES)}

# Reply only if the source MAC address has the prefix of a probe sender.
# Without a source check, one forged probe could bounce between two uplinks forever.
_REQUEST = Template(
    CLASSIFY,
    OWN,
    {**_ARRIVING, VLAN_VID: Var("vid"), ETH_SRC: (PROBER, _PREFIX), ETH_DST: Var("mac")},
    [move(ETH_SRC, ETH_DST), set_field(ETH_SRC, Var("mac")), in_port()],
)
_REPLY = Template(CLASSIFY, OWN, {**_ARRIVING, ETH_DST: Var("mac")}, [punt(Opcode.VLAN_PROBE)])
_STRAY = Template(CLASSIFY, STRAY, {**_ARRIVING, **_ANY_PROBE})
_FORGED = Template(OUTPUT, FORGED, {OUT_PORT: Var("port"), **_ANY_PROBE})

_ASKER_NETWORK: Final = (0xFE80 << 112) | (0x0E76 << 48)
"""Neighbour solicitations come from fe80::e76:0:0:0/96, and the rest of the address identifies the uplink."""

_VLAN_TAG = b"\x81\x00"  # The EtherType of IEEE 802.1Q.
_ARP_PROTOCOL_ADDRESS = slice(14, 18)  # The sender's address in an ARP packet for IPv4 (RFC 826).
_ND_TARGET = slice(48, 64)  # The target of a neighbour advertisement, after the IPv6 header (RFC 4861).

# The replies of next hops. The IP addresses tell them from the traffic of an endpoint with a similar MAC.
_ADDRESS_REPLIES: tuple[Match, ...] = (
    {ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_OP: f.ARP_REPLY, f.ARP_TPA: PROBING_SENDERS},
    {ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_OP: f.ARP_REPLY, f.ARP_TPA: 0},
    {
        ETH_TYPE: f.ETH_TYPE_IPV6,
        f.IP_PROTO: f.PROTO_ICMPV6,
        f.ICMPV6_TYPE: f.ICMPV6_NA,
        f.IPV6_DST: (_ASKER_NETWORK, (1 << 128) - (1 << 32)),
    },
)
_ADDRESS_REPLY = [
    Template(CLASSIFY, OWN, {IN_PORT: Var("port"), ETH_DST: Var("mac"), **reply}, [punt(Opcode.VLAN_PROBE)])
    for reply in _ADDRESS_REPLIES
]
_FORGED_ADDRESS_REPLY = [
    Template(OUTPUT, FORGED, {OUT_PORT: Var("port"), ETH_DST: (PROBER, _PREFIX), **reply})
    for reply in _ADDRESS_REPLIES
]


def probe_flows(flow_cookie: int, port: int, responder: VlanResponder) -> Iterator[Flow]:
    """Yield the flows that handle VLAN probes on one uplink. `flow_cookie` is the cookie of the flows."""
    for vid in responder.vids:
        match_vid = 0 if vid is None else VID_PRESENT | vid
        yield _REQUEST(flow_cookie, port=port, vid=match_vid, mac=RESPONDER | responder.station)
    for reply in (_REPLY, *_ADDRESS_REPLY):
        yield reply(flow_cookie, port=port, mac=PROBER | responder.station)
    yield _STRAY(flow_cookie, port=port)
    for forged in (_FORGED, *_FORGED_ADDRESS_REPLY):
        yield forged(flow_cookie, port=port)


def request(port: int, vid: int | None, station: int, peer_station: int, token: bytes) -> PacketOut:
    """Return a VLAN probe that leaves through `port`. The reply will contain the same `token`.

    `station` and `peer_station` are the 32-bit numbers that identify the local and the remote uplink.
    """
    frame, actions = _build_request(port, vid, station, peer_station)
    return PacketOut((frame + token).ljust(64, b"\0"), actions)


@function_cache(maxsize=512)
def _build_request(port: int, vid: int | None, station: int, peer_station: int) -> tuple[bytes, bytes]:
    """Return the Ethernet frame of a probe, without the token, and the OpenFlow actions that send it.

    The result is cached, because each health check sends the same probes.
    """
    source = (PROBER | station).to_bytes(6)
    destination = (RESPONDER | peer_station).to_bytes(6)
    return frames.ethernet_frame(source, destination, LOOPBACK, _PAYLOAD, vid), encoded(output(port))


@function_cache(maxsize=512)
def address_request(
    port: int, vid: int | None, station: int, address: bytes, *, as_probe: bool = False
) -> tuple[bytes, PacketOut]:
    """Return the token of the expected reply, and an ARP request or a neighbour solicitation.

    Its sender is a link-local address, or 0.0.0.0 for an ARP probe (RFC 5227).
    """
    mac = (PROBER | station).to_bytes(6)
    if len(address) == 16:
        source_ip = (_ASKER_NETWORK | station).to_bytes(16)
    elif as_probe:
        source_ip = bytes(4)
    else:
        source_ip = probing_sender(station).to_bytes(4)
    untagged = build_address_request(mac, source_ip, address)
    frame = frames.ethernet_frame(mac, untagged[:6], int.from_bytes(untagged[12:14]), untagged[14:], vid)
    return _address_token(mac, vid or 0, address), PacketOut(frame.ljust(64, b"\0"), encoded(output(port)))


def _address_token(mac: bytes, vid: int, address: bytes) -> bytes:
    return mac + vid.to_bytes(2) + address


def notice(port: int, vid: int | None, station: int, peer_station: int, token: bytes) -> PacketOut:
    """Return an unsolicited probe reply, which delivers `token` to the daemon of another host."""
    source = (RESPONDER | station).to_bytes(6)
    destination = (PROBER | peer_station).to_bytes(6)
    frame = frames.ethernet_frame(source, destination, LOOPBACK, _PAYLOAD, vid)
    return PacketOut((frame + token).ljust(64, b"\0"), encoded(output(port)))


def local_probe(token: bytes) -> PacketOut:
    """Return a test packet that checks whether the local switch can send packets to the daemon."""
    frame = request(port=0, vid=None, station=0, peer_station=0, token=token).data
    return PacketOut(frame, encoded(punt(Opcode.VLAN_PROBE)))


def receiving_station(frame: bytes) -> int:
    """Return the number of the uplink to which a reply or a notice is addressed."""
    return int.from_bytes(frame[2:6])


def token_of(frame: bytes) -> bytes:
    """Return the token that identifies a reply. The token is untrusted, because frames can be forged."""
    vid = 0
    packet = frame[12:]
    if packet.startswith(_VLAN_TAG):
        vid = int.from_bytes(packet[2:4]) & 0xFFF
        packet = packet[4:]
    place = {f.ETH_TYPE_ARP: _ARP_PROTOCOL_ADDRESS, f.ETH_TYPE_IPV6: _ND_TARGET}.get(
        int.from_bytes(packet[:2])
    )
    if place is not None:
        return _address_token(frame[:6], vid, packet[2:][place])
    _, _, after_payload = frame.partition(_PAYLOAD)
    return after_payload[:TOKEN_SIZE]
