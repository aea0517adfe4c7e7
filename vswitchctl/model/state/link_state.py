"""The state of a network device of the host."""

from enum import Enum

from vswitchctl.model.document.placement import is_switch
from vswitchctl.shell_words import shell_word


class LinkState(Enum):
    """The link state of a device. In messages, the value follows the device name: 'eth0 is up'."""

    UP = "is up"
    NO_CARRIER = "has no carrier"
    DISABLED = "is administratively down"
    MISSING = "does not exist"

    def remedy(self, device: str, host: str) -> str:
        """Return advice for the operator on how to repair a device that is down or missing.

        `host` is the host or remote switch that should have the device.
        """
        place = f"{'switch' if is_switch(host) else 'host'} {host}"
        if self is LinkState.DISABLED:
            return f"On {place}, run: ip link set {shell_word(device)} up"
        if self is LinkState.MISSING:
            return f"List the devices of {place} with 'ip -br link', and correct the name in the topology."
        return f"Check the cable of device {device} on {place}, and check the port on the physical switch."
