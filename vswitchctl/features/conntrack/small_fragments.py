"""Lower the minimum IP fragment size of the userspace datapath, so that ACLs and NAT work with small MTUs.

ovs-vswitchd loses this setting when it exits, and when the last bridge of the datapath is deleted.

By default, the userspace datapath treats an IPv4 fragment below 1,200 bytes as invalid unless it is the last,
which breaks ACLs and NAT on paths with a smaller MTU. The daemon lowers that minimum to 400 bytes, the least
that `dpctl/ipf-set-min-frag` allows. Because the value applies to the whole datapath, it does so only if the
administrator has not changed it.
"""

from collections.abc import Callable, Mapping

from vswitchctl.drivers.conntrack.fragments import allow_small_fragments, has_default_fragment_size
from vswitchctl.errors import UserError
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.topology.queries.number_holders import zone_claims


class SmallFragments(HostSetting[str, bool]):
    """Makes userspace conntrack accept small IP fragments. Each topology that needs this is an item."""

    name = "the minimum fragment size of the userspace datapath"
    check_interval = 10.0  # vswitchctl does not notice every restart of ovs-vswitchd.

    def __init__(self, appctl: Callable[..., str]) -> None:
        self._appctl = appctl

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[bool]]:
        return {
            bridge.topology: Wanted(True, bridge)
            for datapath, bridge in inputs.datapaths()
            if datapath == "netdev" and any(zone_claims(inputs.intent[bridge.topology], inputs.host))
        }

    def read(self, wanted: Mapping[str, bool], inputs: SettingInputs) -> Mapping[str, bool]:
        try:
            return {} if wanted and has_default_fragment_size(self._appctl) else wanted
        except UserError:
            # The datapath is missing, so the reconcile pass reports that its bridge has failed.
            return wanted

    def apply(self, difference: Mapping[str, bool | None], inputs: SettingInputs) -> dict[str, Problem]:
        allow_small_fragments(self._appctl)
        return {}

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        return bool(pass_changes.flows)
