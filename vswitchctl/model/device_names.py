"""Names of the devices that vswitchctl creates."""

from __future__ import annotations

import hashlib
import re
from functools import lru_cache

from vswitchctl.model.kernel_limits import IFNAME_MAX


@lru_cache(maxsize=1 << 16)
def device_name(topology: str, text: str, peer: str) -> str:
    """Return a stable device name of at most 15 characters: a readable start, and a hash of all arguments."""
    digest = hashlib.blake2b(f"{topology}/{text}/{peer}".encode(), digest_size=4).hexdigest()[:6]
    readable = re.sub(r"[^A-Za-z0-9]", "", text)[: IFNAME_MAX - 7] or "v"
    return f"{readable}-{digest}"
