"""Make a copy of an nftables table, which a socket owns. The numbers are from linux/netfilter/nf_tables.h.

The program nft cannot use another process's socket, so the rules that it has compiled are read from the
kernel and sent back. The functions may raise ApplyError and OSError.
"""

import os
import socket
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import closing
from typing import Final

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_APPEND, NLM_F_CREATE, NLM_F_DUMP
from pyroute2.netlink.nfnetlink import NFNL_SUBSYS_NFTABLES
from pyroute2.netlink.nfnetlink import nftsocket as nft

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import NLA_F_NESTED, attribute
from vswitchctl.drivers.netlink.nftables import (
    NFGENMSG_SIZE,
    NFNL_MSG_BATCH_BEGIN,
    NFNL_MSG_BATCH_END,
    NFPROTO_INET,
    batch_marker,
    quiet_request,
    send_by,
)
from vswitchctl.drivers.netlink.parse import attributes, list_attributes
from vswitchctl.drivers.socket_buffers import set_buffer

Fields = Mapping[int, bytes]

TABLE = 1
"""Every message names its table in this attribute."""

NFT_TABLE_F_OWNER = 2  # Since Linux 5.12.
NFTA_TABLE_FLAGS = 2
NFTA_TABLE_OWNER = 7
NFTA_CHAIN_NAME = 3
NFTA_SET_NAME = 2
NFTA_SET_ID = 10
NFTA_SET_ELEM_LIST_ELEMENTS = 3
NFTA_SET_ELEM_KEY = 1
NFTA_SET_ELEM_FLAGS = 3
NFTA_RULE_CHAIN = 2
NFTA_RULE_EXPRESSIONS = 4
NFTA_LIST_ELEM = 1
NFTA_EXPR_NAME = 1
NFTA_EXPR_DATA = 2

_CHAIN_FIELDS: Final = (NFTA_CHAIN_NAME, 4, 5, 7)  # Also the hook, the policy and the type.
_SET_FIELDS: Final = (NFTA_SET_NAME, 3, 4, 5, 9, 13)  # Also the flags, the key, the size and nft's notes.

_UNACCEPTED: Final = {b"dynset\0": 6, b"exthdr\0": 5}
"""The kernel lists these attributes of an expression even if they are zero, but may then refuse them.

They are NFTA_DYNSET_TIMEOUT and NFTA_EXTHDR_FLAGS (nft_dynset_init and nft_exthdr_tcp_set_init).
"""

ELEMENTS_PER_MESSAGE: Final = 1000
"""An attribute holds at most 64 KiB."""


def find_owned_tables() -> dict[str, int]:
    """Return the tables of the family inet that have an owner, each with the port of the owning socket."""
    with closing(Channel(0, NETLINK_NETFILTER)) as channel:
        tables = _dump(channel, nft.NFT_MSG_GETTABLE, {})
    return {
        _name(table[TABLE]): int.from_bytes(table[NFTA_TABLE_OWNER])
        for table in tables
        if NFTA_TABLE_OWNER in table
    }


def copy_table(
    source: str, name: str, omitted: Collection[str], generation: bytes, owner: socket.socket
) -> None:
    """Create a copy without the `omitted` chains, which the kernel deletes when `owner` is closed.

    Named counters and the data of maps are not copied. The kernel refuses the copy if any rule has changed
    since `generation`.
    """
    table = {TABLE: name.encode() + b"\0"}
    objects = [(nft.NFT_MSG_NEWTABLE, {NFTA_TABLE_FLAGS: NFT_TABLE_F_OWNER.to_bytes(4)})]
    with closing(Channel(0, NETLINK_NETFILTER)) as channel:
        objects += _read_contents(channel, {TABLE: source.encode() + b"\0"}, omitted)
    batch = [batch_marker(NFNL_MSG_BATCH_BEGIN, generation)]
    batch += [_message(kind, NLM_F_CREATE | NLM_F_APPEND, table | fields) for kind, fields in objects]
    batch.append(batch_marker(NFNL_MSG_BATCH_END))
    datagram = b"".join(batch)
    set_buffer(owner, socket.SO_SNDBUF, len(datagram))
    error = send_by(owner, datagram)
    if error:
        raise error


def _read_contents(
    channel: Channel, table: dict[int, bytes], omitted: Collection[str]
) -> Iterator[tuple[int, dict[int, bytes]]]:
    """Yield the type and the attributes of each message that fills the copy."""
    for chain in _dump(channel, nft.NFT_MSG_GETCHAIN, table):
        if _name(chain[NFTA_CHAIN_NAME]) not in omitted:
            yield nft.NFT_MSG_NEWCHAIN, _select(chain, _CHAIN_FIELDS)
    for number, one_set in enumerate(_dump(channel, nft.NFT_MSG_GETSET, table)):
        yield nft.NFT_MSG_NEWSET, _select(one_set, _SET_FIELDS) | {NFTA_SET_ID: number.to_bytes(4)}
        name = _select(one_set, [NFTA_SET_NAME])
        elements = _read_elements(channel, table | name)
        for start in range(0, len(elements), ELEMENTS_PER_MESSAGE):
            listed = _encode_list(elements[start : start + ELEMENTS_PER_MESSAGE])
            yield nft.NFT_MSG_NEWSETELEM, name | {NFTA_SET_ELEM_LIST_ELEMENTS: listed}
    for rule in _dump(channel, nft.NFT_MSG_GETRULE, table):
        chain_name = rule[NFTA_RULE_CHAIN]
        if _name(chain_name) not in omitted:
            expressions = _encode_list(map(_as_accepted, _decode_list(rule[NFTA_RULE_EXPRESSIONS])))
            yield nft.NFT_MSG_NEWRULE, {NFTA_RULE_CHAIN: chain_name, NFTA_RULE_EXPRESSIONS: expressions}


def _read_elements(channel: Channel, one_set: Fields) -> list[Fields]:
    """Return the elements in ascending order, and the end of a range before the start of an adjacent one.

    In another order, the kernel can take two ranges to overlap (__nft_rbtree_insert).
    """
    elements = []
    for part in _dump(channel, nft.NFT_MSG_GETSETELEM, one_set):
        elements += _decode_list(part[NFTA_SET_ELEM_LIST_ELEMENTS])
    return sorted(elements, key=lambda one: (one[NFTA_SET_ELEM_KEY], NFTA_SET_ELEM_FLAGS not in one))


def _as_accepted(expression: Fields) -> Fields:
    unaccepted = _UNACCEPTED.get(expression[NFTA_EXPR_NAME])
    if unaccepted is None:
        return expression
    data = attributes(expression[NFTA_EXPR_DATA], 0)
    if not any(data.get(unaccepted, b"")):
        data.pop(unaccepted, None)
    return {**expression, NFTA_EXPR_DATA: _encode(data)}


def _dump(channel: Channel, kind: int, selector: Fields) -> list[Fields]:
    """List the objects that have the attributes of `selector`, which the kernel ignores for some types."""
    bodies = channel.stream(_message(kind, NLM_F_DUMP, selector), "nftables rules")
    listed = (attributes(body, NFGENMSG_SIZE) for body in bodies)
    return [fields for fields in listed if selector.items() <= fields.items()]


def _select(fields: Fields, kinds: Iterable[int]) -> dict[int, bytes]:
    return {kind: fields[kind] for kind in kinds if kind in fields}


def _name(payload: bytes) -> str:
    return os.fsdecode(payload.rstrip(b"\0"))


def _decode_list(payload: bytes) -> list[Fields]:
    return [attributes(item, 0) for item in list_attributes(payload)]


def _encode_list(items: Iterable[Fields]) -> bytes:
    return b"".join(attribute(NFTA_LIST_ELEM | NLA_F_NESTED, _encode(item)) for item in items)


def _encode(fields: Fields) -> bytes:
    return b"".join(attribute(kind, payload) for kind, payload in fields.items())


def _message(kind: int, flags: int, fields: Fields) -> bytes:
    header = bytes([NFPROTO_INET, 0, 0, 0])
    return quiet_request((NFNL_SUBSYS_NFTABLES << 8) | kind, flags, header + _encode(fields))
