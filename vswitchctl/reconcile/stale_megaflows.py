"""Keep an older userspace datapath from forwarding by rules that no longer exist.

After the flows change, ovs-vswitchd updates the actions of its cached datapath flows (megaflows). Before
release 3.1.3, and in 3.2.0, the userspace datapath may update another megaflow that overlaps the intended one
(see the commit "dpif-netdev: Fix dpif_netdev_flow_put" of Open vSwitch). The outdated megaflow then stays for
as long as packets match it, so it can admit new connections that an ACL has begun to deny.
"""

from collections.abc import Callable
from typing import Final

from vswitchctl.errors import VswitchctlError
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.state.resources import ObservedOvs
from vswitchctl.reconcile.flow_pass import FlowPass
from vswitchctl.reconcile.protocol import Ovs

FIRST_SOUND_RELEASE: Final = (3, 2, 1)

# This command empties the cache while the revalidator threads are stopped (`udpif_flush` in
# ofproto/ofproto-dpif-upcall.c). In the affected releases, `revalidator/purge` races with those threads.
FLUSH_COMMAND: Final = "upcall/enable-megaflows"


class StaleMegaflows:
    """Empties the datapath's cache after a change of flows, if the switch has the defect."""

    def __init__(self, appctl: Callable[..., str] | None) -> None:
        self._appctl = appctl
        self._changed_bridges: set[str] = set()
        """The bridges whose flows have changed since the last flush."""

    def flush(self, driver: Ovs, ovs: ObservedOvs, flows: FlowPass) -> None:
        """Flush the cache if a userspace bridge has changed.

        If that fails, record a failure of each of these bridges in `flows`. The next call then tries again.
        """
        if self._appctl is None:
            return
        self._changed_bridges.update(flows.pass_changes.flow_mods)
        owners = {}
        for name in self._changed_bridges:
            bridge = ovs.owned.bridges.get(name)
            if bridge is not None and bridge.datapath_type == "netdev":
                owners[name] = bridge.owner
        if owners and parse_version(driver.version) < FIRST_SOUND_RELEASE:
            try:
                self._appctl(FLUSH_COMMAND)
            except VswitchctlError as error:
                reason = f"the datapath may still forward some packets by the former flows: {error}"
                for name, owner in owners.items():
                    flows.record_failure(name, reason, owner)
                return
        self._changed_bridges.clear()
