"""Check that a host which shares its NIC with a bridge will be reachable after the next boot."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.compiler.used_uplinks import MANUAL
from vswitchctl.drivers.boot_records import BOOT_UNIT, lacks_boot_service
from vswitchctl.drivers.netlink.host_network import read_host_network
from vswitchctl.drivers.network_configuration import find_misnaming_file, is_configured
from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle


def boot_faults(loop: LoopHandle) -> Iterator[Fault]:
    """Warn if the host may be unreachable after a reboot or when its lease ends."""
    nics = sorted(loop.snapshot().last_pass.desired.netlink.host_ports)
    for nic in nics:
        yield from _check_configuration(nic)
    if nics and lacks_boot_service():
        yield Fault(
            area="daemon",
            check="boot service",
            severity=Health.DEGRADED,
            reason=(
                f"the host shares {', '.join(nics)} with a bridge, but {BOOT_UNIT} is not enabled. After a "
                "boot, the host may be unreachable until the daemon runs"
            ),
            remedy=f"run 'systemctl enable {BOOT_UNIT}'. If that service is not installed, see {MANUAL}",
            concern=concerning("shared", *nics),
        )


def _check_configuration(nic: str) -> Iterator[Fault]:
    port = host_port(nic)
    warning = partial(Fault, area="daemon", check="network configuration", severity=Health.DEGRADED)
    file = find_misnaming_file(port)
    if file is not None:
        yield warning(
            reason=f"{file} takes '{port}' for the physical NIC, so the host has no address after a reboot",
            remedy=f"keep 'match' and 'set-name' under '{nic}', and move the rest to '{port}'. See {MANUAL}",
            concern=concerning("matched", file, port),
        )
    elif not is_configured(port):
        interface = read_host_network().interface(port)
        if interface is not None and interface.has_ipv4_lease:
            yield warning(
                reason=(
                    f"'{port}' has an address from DHCP, but the host's network configuration does not name "
                    "that device, so the host loses the address when the lease ends"
                ),
                remedy=f"run the DHCP client on '{port}' instead of '{nic}'. See {MANUAL}",
                concern=concerning("lease", port),
            )
