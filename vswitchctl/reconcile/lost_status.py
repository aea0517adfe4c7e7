"""Make ovs-vswitchd write the status of its ports again if the stored status cannot be right.

ovs-vswitchd writes the number and the error of every port after each reconfiguration. It does not repeat that
transaction if it fails, for example on a full disk (bridge_run in vswitchd/bridge.c). A working port then has
no number in the database, and gets no flows, until something causes the next reconfiguration.
"""

import logging
import time

from vswitchctl.model.state.resources import ObservedNetlink, ObservedOvs, Owner
from vswitchctl.reconcile.backoff import BackOff
from vswitchctl.reconcile.protocol import Ovs
from vswitchctl.runtime.logs import about

LOG = logging.getLogger(__name__)


def doubtful_ports(netlink: ObservedNetlink, ovs: ObservedOvs) -> set[Owner]:
    """Return the owners of the ports that lack a number or have an error, although no device is missing."""
    ports = ovs.owned.ports
    unnumbered = ports.keys() - ovs.ofports.keys()
    with_error = ports.keys() & ovs.errors.keys()
    owners = set()
    for key in unnumbered | with_error:
        if key.bridge not in ovs.owned.bridges:
            continue
        port = ports[key]
        if key not in ovs.errors or all(name in netlink.devices for name in port.devices(key.name)):
            owners.add(port.owner)
    return owners


class LostStatus:
    """Requests reconfigurations, with the usual back-off, for as long as a port's status is doubtful."""

    def __init__(self, ovs: Ovs) -> None:
        self._ovs = ovs
        self._backoff = BackOff()
        self._doubtful = set[Owner]()

    @property
    def next_due(self) -> float | None:
        return self._backoff.next_due()

    def repair(self, netlink: ObservedNetlink, ovs: ObservedOvs) -> None:
        """Request a reconfiguration if a port's status is still doubtful. Call this after each pass.

        A port that has only just become doubtful causes no request, because its status may be on its way.
        """
        earlier = self._doubtful
        self._doubtful = doubtful_ports(netlink, ovs)
        now = time.monotonic()
        overdue = [owner for owner in earlier & self._doubtful if not self._backoff.waiting(owner, now)]
        self._backoff.note(failures=self._doubtful, tried=earlier, overtaken=set())
        if overdue:
            LOG.debug("asking Open vSwitch for the status of %s", overdue[0].text, extra=about(overdue[0]))
            self._ovs.reconfigure()
