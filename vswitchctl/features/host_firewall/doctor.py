"""Find what outlives vswitchctl in the configuration of the host's firewall, and does harm there."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.diagnostics.doctor.feature_hooks import DoctorHooks, RunningHost
from vswitchctl.drivers.forwarding.table import NAME
from vswitchctl.drivers.host_firewall import PROFILE, RELOAD, has_wide_policy
from vswitchctl.model.views.doctor import FindingView

SAVED_RULESETS: Final = (Path("/etc/nftables.conf"), Path("/etc/sysconfig/nftables.conf"))
"""The files that nftables.service loads at boot, on Debian and on Fedora."""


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


def find_saved_tables(files: Iterable[Path] = SAVED_RULESETS) -> Iterator[FindingView]:
    for file in files:
        lines = []
        with suppress(OSError):
            lines = file.read_text(errors="replace").splitlines()
        if any(line.split() == ["table", "inet", NAME, "{"] for line in lines):
            yield FindingView(
                area="paths",
                check="firewall",
                level="warning",
                found=(
                    f"{file} has a copy of the table '{NAME}', which can drop packets that the host forwards "
                    "even after a purge. A copy from release 0.9.0 can keep the whole file from loading"
                ),
                remedy=f"delete that table from {file}, because the daemon loads its own",
            )


HOOKS = DoctorHooks(switch_checks=(check_policy, lambda _: find_saved_tables()))
