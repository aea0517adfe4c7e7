"""Check that a host which shares its NIC with a bridge will be reachable after the next boot."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.compiler.used_uplinks import MANUAL
from vswitchctl.drivers.boot_records import BOOT_UNIT, lacks_boot_service
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.reconcile.handle import LoopHandle


def boot_findings(loop: LoopHandle) -> Iterator[FindingView]:
    """Warn if the host may be unreachable after a reboot because a systemd unit is not enabled."""
    nics = sorted(loop.snapshot().last_pass.desired.netlink.host_ports)
    if nics and lacks_boot_service():
        yield FindingView(
            area="daemon",
            check="boot service",
            level="warning",
            found=(
                f"the host shares {', '.join(nics)} with a bridge, but {BOOT_UNIT} is not enabled. After a "
                "boot, the host may be unreachable until the daemon runs"
            ),
            remedy=f"run 'systemctl enable {BOOT_UNIT}'. If that service is not installed, see {MANUAL}",
        )
