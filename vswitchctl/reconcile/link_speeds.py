"""Track the facts from which the compiler derives the rate of an uplink's queues."""

from collections.abc import Mapping

from vswitchctl.model.state.resources import DesiredState
from vswitchctl.reconcile.protocol import Netlink, Ovs


class LinkSpeeds:
    """The link speeds of the uplink devices that have queues, and the version of Open vSwitch.

    Other devices are not asked for their speed, because some drivers have to ask the NIC's firmware. A device
    keeps its last speed while its link is down. `known` is replaced only if its value changes.
    """

    def __init__(self, netlink: Netlink, ovs: Ovs) -> None:
        self._netlink = netlink
        self._ovs = ovs
        self.known: Mapping[str, int] = {}
        self.ovs_version = ""

    def changed(self, desired: DesiredState) -> bool:
        """Read the facts again, and return True if they have changed. Raises Unreachable."""
        if not desired.uplinks:
            return False
        devices = set[str]()
        for key, port in desired.ovs.ports.items():
            if port.queues is not None:
                devices |= desired.uplinks.intersection(port.devices(key.name))
        if not devices:
            return False
        known = {**self.known, **self._netlink.speeds(devices)}
        version = self._ovs.version
        if (known, version) == (self.known, self.ovs_version):
            return False
        self.known = known
        self.ovs_version = version
        return True
