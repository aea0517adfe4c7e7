"""Refuse to stop the private Open vSwitch under running VMs, unless the user accepts that."""

from collections.abc import Iterable

from vswitchctl.drivers.host_ports import plugged_vms
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.errors import ConsentRequired
from vswitchctl.model.consent import Consent
from vswitchctl.settings import Settings
from vswitchctl.topology.similar_names import list_some
lazy from vswitchctl.daemon.service import BOOTED
lazy from vswitchctl.daemon.shutdown import is_system_stopping

CODE = "vm-disconnected"


def refuse_cutting_vms(settings: Settings, accept: Iterable[str]) -> None:
    """Raise ConsentRequired. The devices are asked, because the switch also forwards without the daemon."""
    if Consent(accept).covers_code(CODE) or Embedded(settings).status()["ovs-vswitchd"] is None:
        return
    names = plugged_vms()
    # A shutdown stops the VMs anyway, and no user is there to answer.
    if not names or (BOOTED.is_dir() and is_system_stopping()):
        return
    raise ConsentRequired(
        f"nothing was stopped, because these running VMs would lose their network with the private Open "
        f"vSwitch: {list_some(names)}",
        "shut them down first, or use 'vswitchctl restart', which keeps their traffic. To accept that harm, "
        f"add --accept {CODE}",
    )
