"""Configure the minimum size of the IPv4 fragments that the userspace datapath reassembles.

See ipf-set-min-frag in ovs-vswitchd(8).
"""

from __future__ import annotations

import re
from collections.abc import Callable

DEFAULT_MIN_FRAGMENT_BYTES, LOWEST_MIN_FRAGMENT_BYTES = 1200, 400
"""The minimum IPv4 fragment size in Open vSwitch is 1200 bytes, and can be lowered to 400.

The size includes the IP header. Conntrack treats a smaller fragment as invalid, unless it is the last
fragment of its packet.
"""

_DATAPATH = "netdev@ovs-netdev"


def allow_small_fragments(appctl: Callable[..., str]) -> None:
    """Lower the minimum IPv4 fragment size, unless an operator has changed it from the default.

    Raises Unreachable if ovs-vswitchd does not reply, and UserError if there is no userspace datapath.
    """
    size_match = re.search(r"min v4 frag size: (\d+)", appctl("dpctl/ipf-get-status", _DATAPATH))
    if size_match is not None and int(size_match[1]) == DEFAULT_MIN_FRAGMENT_BYTES:
        appctl("dpctl/ipf-set-min-frag", _DATAPATH, "v4", str(LOWEST_MIN_FRAGMENT_BYTES))
