"""Names of the devices that vswitchctl creates."""

from __future__ import annotations

import hashlib
import re
from functools import lru_cache
from typing import Final

IFNAME_MAX: Final = 15
"""IFNAMSIZ - 1, linux/if.h: the longest device name."""


@lru_cache(maxsize=1 << 16)
def device_name(topology: str, text: str, peer: str) -> str:
    """Return a stable device name of at most 15 characters: a readable start, and a hash of all arguments."""
    digest = hashlib.blake2b(f"{topology}/{text}/{peer}".encode(), digest_size=4).hexdigest()[:6]
    readable = re.sub(r"[^A-Za-z0-9]", "", text)[: IFNAME_MAX - 7] or "v"
    return f"{readable}-{digest}"


def underlay_bridge(device: str) -> str:
    """The name of the bridge that has a device towards other hosts as a port."""
    return device_name("", "underlay", device)


def service_end(network: str) -> str:
    """What the port of a network's service leads to. No end has a name with two colons."""
    return f"{network}::service"
