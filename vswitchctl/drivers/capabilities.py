"""Read the capabilities of this process. In a container, even root lacks most of them (capabilities(7))."""

import re
from pathlib import Path

from vswitchctl.errors import UserError

NETWORK_CAPABILITIES = {"CAP_NET_ADMIN": 12, "CAP_SYS_ADMIN": 21}
"""Devices and namespaces need these capabilities. The bit numbers are from linux/capability.h."""


def read_capabilities() -> int:
    """Return the bit mask of this process's capabilities, from a line such as 'CapEff: 000001ffffffffff'."""
    match = re.search(r"^CapEff:\s*([0-9a-f]+)$", Path("/proc/self/status").read_text(), re.MULTILINE)
    return int(match[1], 16) if match else 0


def require_network_capabilities(action: str) -> None:
    """Raise UserError unless this process may create and delete devices and namespaces."""
    effective = read_capabilities()
    missing = [name for name, bit in NETWORK_CAPABILITIES.items() if not effective & (1 << bit)]
    if missing:
        raise UserError(
            f"cannot {action}, because this process lacks {' and '.join(missing)}",
            "run the command as root on the host itself, in a VM or in a privileged container",
        )
