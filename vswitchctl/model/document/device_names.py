"""Names of the devices that vswitchctl creates."""

import hashlib
import re
from typing import Final

from vswitchctl.runtime.memo import function_cache

IFNAME_MAX: Final = 15
"""The maximum length of a Linux device name (IFNAMSIZ - 1 in linux/if.h)."""


@function_cache(maxsize=1 << 16)
def device_name(topology: str, text: str, peer: str) -> str:
    """Build a stable device name of at most 15 characters from the start of `text` and a hash."""
    digest = hashlib.blake2b(f"{topology}/{text}/{peer}".encode(), digest_size=4).hexdigest()[:6]
    room = IFNAME_MAX - len(f"-{digest}")
    readable = re.sub(r"[^A-Za-z0-9]", "", text)[:room] or "v"
    return f"{readable}-{digest}"


def underlay_bridge(device: str) -> str:
    """Return the name of the bridge for the NIC that carries the tunnel traffic to other hosts."""
    return device_name("", "underlay", device)


def service_end(network: str) -> str:
    """Return the endpoint name of a network's DHCP and DNS service.

    The name contains '::', so it cannot collide with an endpoint from the topology file.
    """
    return f"{network}::service"
