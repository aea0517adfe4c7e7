"""Manage an nftables table that keeps the VMs of different tenants isolated when libvirtd starts.

vswitchctl moves each VM's TAP device from libvirt's Linux bridge to Open vSwitch. When libvirtd starts, it
moves the devices back (virDomainNetNotifyActualDevice in src/conf/domain_conf.c). Tenants could then reach
each other through the Linux bridge. The table therefore drops all frames between these TAP devices and Linux
bridges, even while the daemon is stopped.
"""

import sys
from typing import Any, Final

from pyroute2.netlink import NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE
from pyroute2.netlink.nfnetlink import nfgen_msg
from pyroute2.netlink.nfnetlink import nftsocket as nft
from pyroute2.nftables.expressions import genex, verdict

from vswitchctl.drivers.netlink import nftables
from vswitchctl.drivers.netlink.pyroute2_calls import nested

PLUGGED: Final = 0x76000003
"""This device group (IFLA_GROUP) holds the TAP devices that vswitchctl has attached to Open vSwitch."""

TABLE: Final = "vswitchctl"

# These constants are from linux/netfilter.h and linux/netfilter_bridge.h.
NF_DROP = 0
NF_BR_PRE_ROUTING = 0
NF_BR_POST_ROUTING = 4

_CHANGE_FLAGS: Final = NLM_F_ACK | NLM_F_CREATE | NLM_F_APPEND


def create_guard_table() -> bool:
    """Create the nftables table if it is missing, and return whether it was missing.

    Raises OSError, for example if the kernel does not support nftables for bridges.
    """
    # Leave an existing nftables table unchanged, because rewriting it would delay the start of VMs.
    # Changes to nftables are slow, because the kernel waits for an RCU grace period after each change.
    if is_guarded():
        return False
    _commit(*_creation_requests())
    return True


def _creation_requests() -> list[bytes]:
    return [
        *_table_deletion_requests(),
        _table_request(nft.NFT_MSG_NEWTABLE),
        _add_chain("from", NF_BR_PRE_ROUTING),
        _add_chain("to", NF_BR_POST_ROUTING),
        _add_drop_rule("from", nft.Meta.NFT_META_IIFGROUP),
        _add_drop_rule("to", nft.Meta.NFT_META_OIFGROUP),
    ]


def find_refusal() -> OSError | None:
    """Return the error for which the table is missing, if the kernel cannot have it. Raises OSError."""
    if is_guarded():
        return None
    # The kernel checks a transaction that has no end, and then discards it.
    begin = nftables.batch_marker(nftables.NFNL_MSG_BATCH_BEGIN)
    return nftables.send(b"".join((begin, *_creation_requests())))


def unguard() -> None:
    """Delete the nftables table if it exists. Raises OSError."""
    _commit(*_table_deletion_requests())


def is_guarded() -> bool:
    """Check whether the nftables table exists. Raises OSError."""
    return nftables.has_table(nftables.NFPROTO_BRIDGE, TABLE)


def _table_deletion_requests() -> list[bytes]:
    """Return the requests that delete the nftables table, whether or not the table exists.

    The first request creates the table, because deleting a missing table is an error.
    """
    return [_table_request(nft.NFT_MSG_NEWTABLE), _table_request(nft.NFT_MSG_DELTABLE)]


def _table_request(kind: int) -> bytes:
    return _request(nft.nft_table_msg, kind, NFTA_TABLE_NAME=TABLE)


def _add_chain(name: str, hook: int) -> bytes:
    return _request(
        nft.nft_chain_msg,
        nft.NFT_MSG_NEWCHAIN,
        NFTA_CHAIN_TABLE=TABLE,
        NFTA_CHAIN_NAME=name,
        NFTA_CHAIN_HOOK=nested(NFTA_HOOK_HOOKNUM=hook, NFTA_HOOK_PRIORITY=0),
        NFTA_CHAIN_TYPE="filter",
    )


def _add_drop_rule(chain: str, group_key: int) -> bytes:
    """Return the netlink request that adds a drop rule to an nftables chain.

    The rule stops Linux bridges from passing the traffic of TAP devices that belong in Open vSwitch.
    """
    group = nested(NFTA_DATA_VALUE=PLUGGED.to_bytes(4, sys.byteorder))
    expressions = [
        genex("meta", {"dreg": nft.Regs.NFT_REG_1, "key": group_key}),
        genex("cmp", {"sreg": nft.Regs.NFT_REG_1, "op": nft.Cmp.NFT_CMP_EQ, "data": group}),
        *verdict(NF_DROP),
    ]
    return _request(
        nft.nft_rule_msg,
        nft.NFT_MSG_NEWRULE,
        NFTA_RULE_TABLE=TABLE,
        NFTA_RULE_CHAIN=chain,
        NFTA_RULE_EXPRESSIONS=expressions,
    )


def _request(message_class: type[nfgen_msg], kind: int, **attributes: Any) -> bytes:
    return nftables.request(message_class, nftables.NFPROTO_BRIDGE, kind, _CHANGE_FLAGS, **attributes)


def _commit(*requests: bytes) -> None:
    """Send the requests as one transaction, so that either all or none of them take effect."""
    begin = nftables.batch_marker(nftables.NFNL_MSG_BATCH_BEGIN)
    end = nftables.batch_marker(nftables.NFNL_MSG_BATCH_END)
    error = nftables.send(b"".join((begin, *requests, end)))
    if error:
        raise OSError(
            error.errno,
            "cannot create the nftables table that keeps the TAP devices of VMs out of Linux bridges",
        )
