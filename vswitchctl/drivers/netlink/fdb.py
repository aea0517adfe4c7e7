"""Read the learned MAC addresses from the forwarding databases (FDB) of Linux bridges."""

from __future__ import annotations

import socket
from collections import defaultdict
from collections.abc import Collection, Mapping

from pyroute2 import IPRoute
from pyroute2.netlink.rtnl.ndmsg import NUD_PERMANENT

from vswitchctl.drivers.netlink.pyroute2_calls import (
    call_iproute,
)


def read_learned_macs(owned: Collection[str]) -> Mapping[str, Mapping[str, str]]:
    """Return the learned MAC addresses of each Linux bridge as {bridge: {MAC address: port}}.

    Bridge ports whose names are listed in `owned` are skipped.
    """
    return call_iproute(lambda iproute: _read_learned(iproute, owned))


def _read_learned(iproute: IPRoute, owned: Collection[str]) -> Mapping[str, Mapping[str, str]]:
    macs: dict[str, dict[str, str]] = defaultdict(dict)
    names = {link["index"]: link.get_attr("IFLA_IFNAME") for link in iproute.get_links()}
    for entry in iproute.get_neighbours(family=socket.AF_BRIDGE):
        bridge, mac = names.get(entry.get_attr("NDA_MASTER")), entry.get_attr("NDA_LLADDR")
        port = names.get(entry["ifindex"], "")
        # Skip permanent FDB entries, which are the MAC addresses of the bridge ports themselves.
        if bridge and mac and port not in owned and not entry["state"] & NUD_PERMANENT:
            macs[bridge][mac.lower()] = port
    return macs
