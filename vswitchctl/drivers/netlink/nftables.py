"""Send requests to nftables, and look up its tables and chains.

pyroute2's class NFTables is not used, because it reports no errors for a transaction with several commands.
"""

import socket
from contextlib import closing, suppress
from typing import Any, Final

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_ERROR
from pyroute2.netlink.nfnetlink import NFNL_SUBSYS_NFTABLES, nfgen_msg
from pyroute2.netlink.nfnetlink import nftsocket as nft

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import HEADER, attribute
from vswitchctl.drivers.netlink.parse import attributes, messages, parse_error
from vswitchctl.drivers.netlink.pyroute2_calls import encode_request
from vswitchctl.errors import ApplyError
from vswitchctl.runtime.memo import function_cache

# These families of tables are from linux/netfilter.h.
NFPROTO_INET: Final = 1
NFPROTO_IPV4: Final = 2
NFPROTO_BRIDGE: Final = 7

# From linux/netfilter/nfnetlink.h and nf_tables.h.
NFGENMSG_SIZE = 4
NFNL_MSG_BATCH_BEGIN = 0x10
NFNL_MSG_BATCH_END = 0x11
NFNL_BATCH_GENID = 1
NFTA_GEN_ID = 1


def request(message_class: type[nfgen_msg], family: int, kind: int, flags: int, **attributes: Any) -> bytes:
    fields = {"nfgen_family": family}
    return encode_request(message_class, (NFNL_SUBSYS_NFTABLES << 8) | kind, fields, attributes, flags)


def quiet_request(kind: int, flags: int, body: bytes) -> bytes:
    """Encode a request to which the kernel replies only with data or with an error."""
    return HEADER.pack(HEADER.size + len(body), kind, NLM_F_REQUEST | flags, 0, 0) + body


def batch_marker(kind: int, generation: bytes = b"") -> bytes:
    """Encode the start or the end of a transaction, which fails if a rule has changed since `generation`."""
    body = NFNL_SUBSYS_NFTABLES.to_bytes(NFGENMSG_SIZE)
    if generation:
        body += attribute(NFNL_BATCH_GENID, generation)
    return quiet_request(kind, 0, body)


def has_table(family: int, table: str) -> bool:
    """Check whether a table exists. Raises OSError."""
    return send(_table_query(family, table)) is None


@function_cache(maxsize=16)
def _table_query(family: int, table: str) -> bytes:
    """Encode the request once, because every reconcile pass sends it and pyroute2 encodes slowly."""
    return request(nft.nft_table_msg, family, nft.NFT_MSG_GETTABLE, 0, NFTA_TABLE_NAME=table)


def has_any_table() -> bool:
    # A kernel without nftables refuses the socket or the request.
    with suppress(OSError, ApplyError), closing(Channel(0, NETLINK_NETFILTER)) as channel:
        return bool(channel.dump_by(request(nft.nft_table_msg, 0, nft.NFT_MSG_GETTABLE, NLM_F_DUMP)))
    return False


def has_chain(family: int, table: str, chain: str) -> bool:
    """Check whether a chain exists. Raises OSError."""
    names = {"NFTA_CHAIN_TABLE": table, "NFTA_CHAIN_NAME": chain}
    return send(request(nft.nft_chain_msg, family, nft.NFT_MSG_GETCHAIN, 0, **names)) is None


def read_generation() -> bytes:
    """Return a value that changes whenever any program changes a rule. Raises OSError."""
    with closing(Channel(0, NETLINK_NETFILTER)) as channel:
        reply = channel.ask(request(nft.nft_gen_msg, 0, nft.NFT_MSG_GETGEN, NLM_F_ACK))
    return attributes(reply, NFGENMSG_SIZE)[NFTA_GEN_ID]


def send(datagram: bytes) -> OSError | None:
    """Send netlink requests to netfilter, and return the first error or None."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) as netfilter:
        netfilter.bind((0, 0))
        return send_by(netfilter, datagram)


def send_by(netfilter: socket.socket, datagram: bytes) -> OSError | None:
    """Do the work of `send` with a socket. The kernel queues the replies before send() returns."""
    netfilter.send(datagram)
    while True:
        try:
            replies = netfilter.recv(65536, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return None
        for kind, flags, _, body in messages(replies):
            error = parse_error(flags, body) if kind == NLMSG_ERROR else None
            if error:
                return error
