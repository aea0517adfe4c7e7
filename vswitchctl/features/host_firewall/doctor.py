"""Find the firewalld policy that release 0.9.0 recommended, because it opens more than the routers."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.diagnostics.doctor.feature_hooks import DoctorHooks, RunningHost
from vswitchctl.drivers.host_firewall import PROFILE, RELOAD, has_wide_policy
from vswitchctl.model.views.doctor import FindingView


def check_policy(_: RunningHost) -> Iterator[FindingView]:
    if has_wide_policy():
        yield FindingView(
            area="paths",
            check="firewall",
            level="warning",
            found=(
                f"the firewalld policy '{PROFILE}', which release 0.9.0 recommended, lets any machine reach "
                "all networks in the zone 'trusted' through this host"
            ),
            remedy=(
                "delete the policy, which blocks floating IPs and routed prefixes until you add the rules "
                "that 'vswitchctl status' then prints: "
                f"firewall-cmd --permanent --delete-policy={PROFILE} && {RELOAD}"
            ),
        )


HOOKS = DoctorHooks(switch_checks=(check_policy,))
