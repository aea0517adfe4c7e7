"""Declare the limits of Open vSwitch's datapaths, for the checks, the assertions and the tracer.

A test compares `LIMITS` with the table in `docs/reference/datapaths.md`. The file names in the comments are
those of Open vSwitch.
"""

from typing import Final, NamedTuple

from vswitchctl.model.document.releases import parse_version

MAX_DEPTH: Final = 64
"""A packet is dropped at this depth of nested flows (MAX_DEPTH in ofproto/ofproto-dpif-xlate.c).

A patch port, a group and a resubmit to the same or an earlier table each add one level.
"""

MAX_LOOKUPS: Final = MAX_DEPTH * MAX_DEPTH
"""A packet and its copies may match this many flows (MAX_RESUBMITS in the same file)."""

MIN_FRAGMENT_BYTES: Final = 400
"""The lowest minimum size of IPv4 fragments that can be configured, with the IP header (lib/ipf.c)."""

MAX_QUEUE_RATE: Final = 0xFFFFFFFF * 8 // 1000 * 1000
"""The highest rate in bit/s under `QUEUE_RATE`, rounded down to whole kilobits.

The rate is stored as a 32-bit number of bytes per second (struct htb_class in lib/netdev-linux.c).
"""

_USERSPACE: Final = ("netdev",)
_BOTH: Final = ("system", "netdev")


class Limit(NamedTuple):
    """Something that a datapath cannot do. `fixed_in` is the first release of Open vSwitch that can."""

    datapaths: tuple[str, ...]
    effect: str
    remedy: str
    fixed_in: str = ""

    def applies(self, datapath: str, ovs_version: str = "") -> bool:
        """Check whether a switch has this limit. An unknown version counts as an old one."""
        is_fixed = bool(self.fixed_in) and parse_version(ovs_version) >= parse_version(self.fixed_in)
        return datapath in self.datapaths and not is_fixed

    @property
    def reason(self) -> str:
        """Return the limit as a clause that can follow the word 'because'."""
        subject = "Open vSwitch"
        if self.datapaths == _USERSPACE:
            subject = "the userspace datapath of Open vSwitch" if self.fixed_in else "the userspace datapath"
        releases = f" before {self.fixed_in}" if self.fixed_in else ""
        return f"{subject}{releases} {self.effect}"


DEPTH: Final = Limit(
    _BOTH,
    f"carries a packet over at most {MAX_DEPTH - 1} patch links in a row, or half as many if the bridges "
    "choose among paths of equal cost",
    "write 'kind: veth' on a link in the middle of the path",
)
LOOKUPS: Final = Limit(
    _BOTH,
    f"stops after {MAX_LOOKUPS:,} table lookups for one packet, including all copies of a broadcast",
    "divide the network, or spread it over bridges whose links have 'kind: veth'",
)
QUEUE_RATE: Final = Limit(
    _BOTH,
    "has no queues that are faster than 34gbit",
    "upgrade to Open vSwitch 3.2 or later, or give the uplink a 'rate' of at most 34gbit",
    fixed_in="3.2",
)
# nat_get_unique_tuple in lib/conntrack.c
PORTLESS_NAT: Final = Limit(
    _BOTH,
    "lets only one endpoint behind a NAT address reach a server with a protocol without ports, such as ESP",
    "give the other endpoints floating IPs",
)
PING_IDENTIFIERS: Final = Limit(
    _USERSPACE,
    "drops a ping if another endpoint behind the NAT address uses its identifier for the same destination",
    "start the ping again, so that it gets another identifier",
    fixed_in="4.0",
)
# This was measured with release 3.1.0, in which the expired entry blocks a new one until it is swept.
EXPIRED_PINGS: Final = Limit(
    _USERSPACE,
    "can drop a ping through NAT for some seconds if it resumes just after its entry has expired, as when a "
    "VM returns to a host",
    "start the ping again",
)
# extract_l4 in lib/conntrack.c
SCTP_PORTS: Final = Limit(
    _USERSPACE,
    "ignores SCTP ports in connection tracking and NAT",
    "use floating IPs for SCTP, or use the kernel datapath",
    fixed_in="3.1.3",
)
# process_ftp_ctl_v4 in lib/conntrack.c
EXTENDED_FTP: Final = Limit(
    _USERSPACE,
    "does not understand the FTP commands EPRT and EPSV over IPv4",
    "disable EPSV on a server behind a port forward or an ACL",
    fixed_in="3.7",
)
# MAX_RECIRC_DEPTH in lib/dpif-netdev.c
RECIRCULATIONS: Final = Limit(
    _USERSPACE,
    "drops a packet after 6 recirculations on one host, or after 8 since release 3.3",
    "use the kernel datapath",
)
FRAGMENTS: Final = Limit(
    _USERSPACE,
    f"reassembles a datagram only if every fragment but the last has {MIN_FRAGMENT_BYTES} bytes in IPv4, or "
    "1,280 in IPv6, and forwards at most 32 fragments through NAT",
    "use the kernel datapath",
)
# A later IPv6 fragment has the protocol 44, so it misses the rule (parse_ipv6_ext_hdrs in lib/flow.c).
STATELESS_FRAGMENTS: Final = Limit(
    _USERSPACE,
    "drops fragmented IPv6 packets that a stateless rule allows by their protocol",
    "make the rule stateful",
)
# tests/dataplane/test_mechanisms.py demonstrates this limit.
QUEUES: Final = Limit(
    _USERSPACE,
    "does not keep traffic in separate queues, so congestion on one port causes packet loss on other ports",
    "to use queues, run 'modprobe openvswitch' and set 'datapath' to 'auto' or 'system'. To work without "
    "queues, remove 'mechanism' and 'min_rate'. The limits 'max_rate' and 'max_pps' do not need queues",
)
ENCRYPTION: Final = Limit(
    _USERSPACE,
    "cannot send tunnel packets through WireGuard",
    "load the kernel datapath with 'modprobe openvswitch', and do not set 'datapath: netdev'",
)

LIMITS: Final = (
    DEPTH,
    LOOKUPS,
    QUEUE_RATE,
    PORTLESS_NAT,
    PING_IDENTIFIERS,
    EXPIRED_PINGS,
    SCTP_PORTS,
    EXTENDED_FTP,
    RECIRCULATIONS,
    FRAGMENTS,
    STATELESS_FRAGMENTS,
    QUEUES,
    ENCRYPTION,
)
