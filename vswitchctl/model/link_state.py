"""The state of a network device of the host."""

from __future__ import annotations

from enum import Enum


class LinkState(Enum):
    """Whether a device can carry frames. Each value continues a sentence that begins with the device."""

    UP = "is up"
    NO_CARRIER = "has no carrier"
    DISABLED = "is administratively down"
    MISSING = "does not exist"

    def remedy(self, device: str, host: str) -> str:
        """Return the instruction that repairs a device in this state."""
        if self is LinkState.DISABLED:
            return f"On host {host}, run: ip link set {device} up"
        if self is LinkState.MISSING:
            return (
                f"List the devices of host {host} with 'ip -br link', and correct the name in the topology."
            )
        return f"Check the cable of {device} on host {host}, and its port on the physical switch."
