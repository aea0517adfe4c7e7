"""The smallest IPv4 fragment that the userspace datapath reassembles: ipf-set-min-frag in ovs-vswitchd(8)."""

from __future__ import annotations

import re
from collections.abc import Callable

DEFAULT, LOWEST = 1200, 400
"""Octets of a fragment that is not the last, with its IP header. Smaller ones are invalid to conntrack."""

_DATAPATH = "netdev@ovs-netdev"


def allow_small_fragments(appctl: Callable[..., str]) -> None:
    """Lower the minimum from Open vSwitch's default; another value is an operator's, and stays.

    Raises Unreachable, and UserError where there is no such datapath.
    """
    found = re.search(r"min v4 frag size: (\d+)", appctl("dpctl/ipf-get-status", _DATAPATH))
    if found is not None and int(found[1]) == DEFAULT:
        appctl("dpctl/ipf-set-min-frag", _DATAPATH, "v4", str(LOWEST))
