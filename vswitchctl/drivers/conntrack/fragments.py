"""Configure the minimum size of the IPv4 fragments that the userspace datapath reassembles.

See ipf-set-min-frag in ovs-vswitchd(8).
"""

import re
from collections.abc import Callable

from vswitchctl.model.datapath_limits import MIN_FRAGMENT_BYTES

# The default of Open vSwitch's minimum IPv4 fragment size, including the IP header. Conntrack rejects smaller
# fragments, except for the last fragment of a packet.
DEFAULT_MIN_FRAGMENT_BYTES = 1200

_DATAPATH = "netdev@ovs-netdev"


def has_default_fragment_size(appctl: Callable[..., str]) -> bool:
    """Check that neither vswitchctl nor an operator has changed the minimum IPv4 fragment size.

    Raises Unreachable if ovs-vswitchd does not reply, and UserError if there is no userspace datapath.
    """
    size_match = re.search(r"min v4 frag size: (\d+)", appctl("dpctl/ipf-get-status", _DATAPATH))
    return size_match is not None and int(size_match[1]) == DEFAULT_MIN_FRAGMENT_BYTES


def allow_small_fragments(appctl: Callable[..., str]) -> None:
    """Lower the minimum IPv4 fragment size as far as possible. Raises Unreachable and UserError."""
    appctl("dpctl/ipf-set-min-frag", _DATAPATH, "v4", str(MIN_FRAGMENT_BYTES))
