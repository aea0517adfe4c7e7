"""Parse the megaflows and datapath ports that ovs-vswitchd 3.1 prints.

See ovs-vswitchd(8) and ovs-dpctl(8) for the format. Lines in any other format are skipped. Flow dumps must
show port numbers, because the parser does not handle arbitrary port names.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import ip_address
from typing import NamedTuple

from vswitchctl.pipeline.flow_descriptions import split_actions

# A flow is one line, which looks like this shortened and wrapped example:
#   ufid:5c1e..., recirc_id(0),in_port(2),ipv4(src=10.0.0.0/255.0.0.0), packets:37, bytes:3626, used:0.5s,
#   dp:ovs, actions:ct(zone=5),recirc(0x1)
# The groups are the UFID, the key, the packets, the bytes and the actions.
_FLOW = re.compile(
    r"ufid:([0-9a-f-]{36}), ([\w().,:/=+|{}~-]+), packets:(\d+), bytes:(\d+), used:(?:never|[\d.]+s?),"
    r"(?: flags:[A-Za-z.|]+,)?(?: offloaded:\w+,)?(?: dp:\w+,)? actions:(.+?)(?:, dp-extra-info:.*)?"
)
_UNNAMED_KEY = re.compile(r",key\d+\((?:[0-9a-f]{2}[ /]?)*\)")
"""A pattern for match fields that the kernel supports but ovs-vswitchd does not know.

ovs-vswitchd prints these fields by number, but cannot parse them (format_generic_odp_key in lib/odp-util.c).
An example is `key32(00 00/00 00)`, which stands for IPv6 extension headers since Linux 5.18.
"""

_IN_PORT = re.compile(r"(?:^|,)in_port\((?P<number>\d+)\)")
_ZONE = re.compile(r"ct_zone\((?P<number>0x[0-9a-f]+|\d+)")
_NON_FORWARDING_ACTION = re.compile(
    r"drop|ct_clear|pop_vlan|push_vlan\(.*\)|set\(.*\)|meter\(\d+\)|trunc\(\d+\)|ct(?:\(.*\))?|sample\(.*userspace.*\)"
    r"|userspace\(.*\b(?:controller|sFlow)\(.*\)"
)
"""A pattern for datapath actions that do not forward the packet to a port.

Examples are pop_vlan and sending a copy to the controller. A flow that has only these actions drops its
packets.
"""

_LENGTH_CHECK = re.compile(r"check_pkt_len\((?P<arguments>size=\d+,gt\(.*\),le\(.*\))\)")
"""A pattern for the datapath action check_pkt_len, which branches on the packet length.

Drop detection ignores the branch for oversized packets, because that branch always sends the packet to the
controller.
"""

# `upcall/show` prints 'netdev@ovs-netdev:', and below it '  flows : (current 12) (avg 10) ...'.
_DATAPATH = re.compile(r"(?P<type>netdev|system)@ovs-(?P=type):")
_CURRENT_FLOW_COUNT = re.compile(r"\s+flows\s+: \(current (?P<count>\d+)\)")

# `dpif/show` prints each datapath, its bridges, and their ports with the OpenFlow and the datapath number:
#   netdev@ovs-netdev: hit:0 missed:0
#     br-a:
#       tap0 1/3: (system)
_DATAPATH_WITH_COUNTERS = re.compile(r"(?P<type>netdev|system)@ovs-(?P=type): ")
_BRIDGE = re.compile(r"  (?P<name>\S+):")
_PORT = re.compile(r"    (?P<device>\S+) (?P<ofport>\d+)/(?P<datapath_port>\d+): \(.*")

# In 'ipv4(src=10.0.0.0/255.0.0.0)', `_GROUP` finds 'ipv4' and its content. `_PART` finds 'src' and its mask.
_GROUP = re.compile(r"(\w+)\(([^()]*)\)")
_PART = re.compile(r"(\w+)=[^,/]*/([^,]*)")

HEADERS = {
    ("eth", "src"): ("dl_src",),
    ("eth", "dst"): ("dl_dst",),
    ("ipv4", "src"): ("nw_src",),
    ("ipv4", "dst"): ("nw_dst",),
    ("ipv4", "proto"): ("nw_proto",),
    ("ipv4", "ttl"): ("nw_ttl",),
    ("ipv6", "src"): ("ipv6_src",),
    ("ipv6", "dst"): ("ipv6_dst",),
    ("ipv6", "proto"): ("nw_proto",),
    ("ipv6", "hlimit"): ("nw_ttl",),
    ("arp", "sip"): ("arp_spa",),
    ("arp", "tip"): ("arp_tpa",),
    ("arp", "op"): ("arp_op",),
    ("arp", "sha"): ("arp_sha",),
    ("arp", "tha"): ("arp_tha",),
    ("tcp", "src"): ("tcp_src",),
    ("tcp", "dst"): ("tcp_dst",),
    ("udp", "src"): ("udp_src",),
    ("udp", "dst"): ("udp_dst",),
    ("sctp", "src"): ("sctp_src",),
    ("sctp", "dst"): ("sctp_dst",),
    ("icmp", "type"): ("icmp_type", "icmpv6_type"),
    ("icmp", "code"): ("icmp_code", "icmpv6_code"),
    ("icmpv6", "type"): ("icmp_type", "icmpv6_type"),
    ("icmpv6", "code"): ("icmp_code", "icmpv6_code"),
    ("nd", "target"): ("nd_target",),
}
"""Translates datapath field names to `ofproto/trace` names, such as ('eth', 'src') to dl_src."""


Ports = Mapping[tuple[str, int], tuple[str, str, int]]
"""A mapping from (datapath type, datapath port number) to (bridge, device, OpenFlow port number)."""


class Megaflow(NamedTuple):
    """A flow in the datapath.

    `key` is the match in the format that `ofproto/trace` accepts. `port` is the datapath's number of the
    ingress port, and `zone` is the conntrack zone.
    """

    ufid: str
    key: str
    port: int
    zone: int
    packets: int
    actions: str

    @property
    def resumed(self) -> bool:
        """Check whether the flow matches packets that were recirculated after conntrack."""
        return "recirc_id(0)" not in self.key

    @property
    def drops(self) -> bool:
        """Check whether the flow drops its packets."""
        return _drops_packet(self.actions)


def parse_flows(lines: Iterable[str]) -> Iterator[Megaflow]:
    """Parse the output of `dpctl/dump-flows -m --no-names`, and skip lines in an unknown format."""
    for line in lines:
        match = _FLOW.fullmatch(_UNNAMED_KEY.sub("", line))
        if match is None:
            continue
        ufid, key, packets, _, actions = match.groups()
        port = _IN_PORT.search(key)
        if port is None:
            continue
        zone = _ZONE.search(key)
        zone_number = int(zone["number"], 0) if zone else 0
        yield Megaflow(
            ufid=ufid,
            key=key,
            port=int(port["number"]),
            zone=zone_number,
            packets=int(packets),
            actions=actions,
        )


def _drops_packet(actions: str) -> bool:
    for action in split_actions(actions):
        length_check = _LENGTH_CHECK.fullmatch(action)
        if length_check:
            # The last argument, le(...), has the actions for packets that are not too long.
            *_, short_branch = split_actions(length_check["arguments"])
            if not _drops_packet(short_branch.removeprefix("le(").removesuffix(")")):
                return False
        elif not _NON_FORWARDING_ACTION.fullmatch(action):
            return False
    return True


def wildcarded(key: str) -> frozenset[str]:
    """Return the header fields that a megaflow wildcards, with the names that `ofproto/trace` uses."""
    return frozenset(header for header, mask in _header_masks(key) if _is_zero(mask))


def partly_masked(key: str) -> dict[str, str]:
    """Return the masks of a megaflow's partly wildcarded header fields.

    Without its mask, a value is misleading. For example, a flow for 10.0.0.0/8 would seem to match only
    10.0.0.0.

    IP masks are returned as prefix lengths. A non-contiguous IP mask is returned as ''.
    """
    return {header: _mask_text(mask) for header, mask in _header_masks(key) if not _is_zero(mask)}


def _header_masks(key: str) -> Iterator[tuple[str, str]]:
    """Yield the name and the mask of each header field that a megaflow matches with a mask."""
    for group, parts in _GROUP.findall(key):
        for part, mask in _PART.findall(parts):
            for header in HEADERS.get((group, part), ()):
                yield header, mask


def _mask_text(mask: str) -> str:
    try:
        address = ip_address(mask)
    except ValueError:
        return mask
    length = int(address).bit_count()
    host_bits = address.max_prefixlen - length
    prefix_mask = ((1 << length) - 1) << host_bits
    return str(length) if int(address) == prefix_mask else ""


def _is_zero(mask: str) -> bool:
    """Check whether a mask is zero in any notation, such as '0x0', '0.0.0.0' or '::'."""
    return not mask.replace("0x", "").strip("0.:")


def parse_sizes(text: str) -> dict[str, int]:
    """Parse `upcall/show`, and return the number of megaflows by datapath type ('netdev' or 'system')."""
    sizes: dict[str, int] = {}
    datapath = ""
    for line in text.splitlines():
        match = _DATAPATH.fullmatch(line)
        if match:
            datapath = match["type"]
            continue
        current = _CURRENT_FLOW_COUNT.match(line)
        if datapath and current:
            sizes[datapath] = int(current["count"])
    return sizes


def parse_ports(text: str) -> Ports:
    """Parse the datapath ports from the output of `dpif/show`."""
    return dict(_list_ports(text))


def ports_by_bridge(text: str) -> dict[str, dict[int, int]]:
    """Return the datapath's number for each OpenFlow port of each bridge in the output of `dpif/show`."""
    bridges: dict[str, dict[int, int]] = {}
    for (_, number), (bridge, _, port) in _list_ports(text):
        bridges.setdefault(bridge, {})[port] = number
    return bridges


def _list_ports(text: str) -> Iterator[tuple[tuple[str, int], tuple[str, str, int]]]:
    datapath = ""
    bridge = ""
    for line in text.splitlines():
        datapath_line = _DATAPATH_WITH_COUNTERS.match(line)
        bridge_line = _BRIDGE.fullmatch(line)
        port_line = _PORT.fullmatch(line)
        if datapath_line:
            datapath = datapath_line["type"]
        elif bridge_line:
            bridge = bridge_line["name"]
        elif datapath and bridge and port_line:
            device, ofport, datapath_port = port_line.groups()
            yield (datapath, int(datapath_port)), (bridge, device, int(ofport))
