"""Report missing safeguards that would let a VM or a namespace bypass the OpenFlow rules."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.drivers.netlink.bridge_guard import find_refusal
from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.tap_guard import has_plugged_taps

_fault = partial(Fault, area="paths", check="host protection")


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    """Yield an error for each device or service that exposes the host to VMs or namespaces.

    A device or service that could not be checked causes at most a warning.
    """
    for view in facts.protections:
        if view.remedy:
            yield _fault(
                severity=Health.DEGRADED if view.status == "assumed" else Health.DOWN,
                reason=view.reason,
                remedy=view.remedy,
                topology=view.topology,
                entity=view.entity,
                concern=concerning(view.kind, view.name),
            )
    checked = [view for view in facts.protections if view.status != "assumed"]
    if checked and all(view.status == "protected" for view in checked):
        yield _fault(
            severity=Health.OK,
            reason=(
                "endpoints cannot bypass the OpenFlow tables through the "
                f"host's IP stack (number of checked devices and services: {len(checked)})"
            ),
        )


def refused_protection_faults(loop: LoopHandle) -> Iterator[Fault]:
    """Yield a warning for each safeguard that the kernel or a switch has refused."""
    try:
        refusal = find_refusal() if has_plugged_taps(loop.snapshot().last_pass) else None
    except OSError as error:  # The kernel has no netfilter.
        refusal = error
    if refusal:
        yield _fault(
            severity=Health.DEGRADED,
            reason=(
                "the kernel refuses the nftables table that keeps VMs out of Linux bridges, so VMs may reach "
                f"each other if libvirtd starts while the daemon is stopped ({refusal})"
            ),
            remedy="use a kernel with CONFIG_NF_TABLES_BRIDGE",
            concern=concerning("bridge-table"),
        )
    bridges = loop.openflow.unmetered_bridges()
    if bridges:
        yield _fault(
            severity=Health.DEGRADED,
            reason=(
                "these bridges have refused the controller meter, so nothing limits the packets that they "
                f"send to the daemon: {', '.join(bridges)}"
            ),
            remedy="look for the cause in the log of ovs-vswitchd",
            concern=concerning("controller-meter", *bridges),
        )
