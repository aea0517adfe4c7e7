"""Keep the daemon's OpenFlow versions on its bridges while the other manual changes stay.

After `ovs-vsctl set bridge s1 protocols=OpenFlow13`, the daemon could neither trace nor plan the next apply.
"""

from contextlib import suppress

from vswitchctl.drivers.ovsdb.driver import OvsdbDriver
from vswitchctl.errors import Unreachable
from vswitchctl.reconcile.passes import Watcher


class OwnAccess(Watcher):
    def __init__(self, ovs: OvsdbDriver) -> None:
        self._ovs = ovs

    def begins(self) -> None:
        with suppress(Unreachable):  # The pass reports that.
            self._ovs.allow_own_versions()
