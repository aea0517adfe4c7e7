"""Set the two routes that the nftables table uses to check that it is not a stale copy.

`nft list ruleset` saves the table with the host's own rules, and that copy returns at each boot, even after a
purge. Routes are not saved with it. All functions may raise OSError and ApplyError.
"""

import errno
import sys
from contextlib import closing
from ipaddress import ip_address
from typing import Final, NamedTuple

from pyroute2.netlink import NLM_F_CREATE, NLM_F_EXCL, rtnl

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import LO_INDEX, attribute, request
from vswitchctl.drivers.through_host.routes import FAMILIES, PROTOCOL, RT_TABLE_LOCAL, RTA_DST, RTA_OIF, RTMSG


class Witness(NamedTuple):
    """A route that carries no traffic. `kind` is its type in nft(8), and `number` that in rtnetlink(7)."""

    address: str
    kind: str
    number: int
    scope: int


WITNESSES: Final = {4: Witness("192.88.99.2", "anycast", 4, 253), 6: Witness("2001:2::2", "prohibit", 8, 0)}
"""No system has these addresses (RFC 7526 and RFC 5180). The IPv4 lookup of nftables ignores `prohibit`."""


def add_witnesses() -> None:
    # A host without IPv6 refuses the second route, and forwards no IPv6 either.
    _send(rtnl.RTM_NEWROUTE, NLM_F_CREATE | NLM_F_EXCL, errno.EEXIST, errno.EOPNOTSUPP, errno.EACCES)


def delete_witnesses() -> None:
    _send(rtnl.RTM_DELROUTE, 0, errno.ESRCH, errno.EOPNOTSUPP)


def _send(kind: int, flags: int, *harmless: int) -> None:
    requests = []
    for version, witness in WITNESSES.items():
        address = ip_address(witness.address)
        route = RT_TABLE_LOCAL, PROTOCOL, witness.scope, witness.number
        body = RTMSG.pack(FAMILIES[version], address.max_prefixlen, 0, 0, *route, 0)
        body += attribute(RTA_DST, address.packed) + attribute(RTA_OIF, LO_INDEX.to_bytes(4, sys.byteorder))
        requests.append(request(kind, flags, body))
    with closing(Channel(0)) as channel:
        for error in channel.run(requests):
            if error is not None and error.errno not in harmless:
                raise error
