"""Check that Open vSwitch runs, and check its version, datapath, offload, bridges and managers."""

import re
from collections import Counter
from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.causes import observation_cause
from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import HostFacts, SwitchFacts
from vswitchctl.model.views.doctor import Area
from vswitchctl.model.views.health import Health, switch_cause
from vswitchctl.runtime.plurals import counted

MIN_OVS_VERSION = (3, 1)
"""This is the oldest version of Open vSwitch that vswitchctl supports."""

CONNTRACK_WARNING_RATIO = 0.8
CONNTRACK_ERROR_RATIO = 0.95
"""A conntrack table causes a warning when it is 80% full, and an error when it is 95% full."""

_fault = partial(Fault, area="switch")


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    switch = facts.switch
    causes = switch_cause(facts.host), observation_cause(facts.host, "switch")
    yield _check_vswitchd(switch, causes)
    # `unknown` says why the database cannot be read, and `start` says how to start Open vSwitch.
    if switch.unknown:
        yield _fault(
            check="Open vSwitch database",
            severity=Health.DOWN,
            reason=switch.unknown,
            remedy=switch.start,
            explained_by=causes,
        )
        return
    yield _fault(
        check="Open vSwitch database", severity=Health.OK, reason=f"the database replies at {switch.remote}"
    )
    yield _check_version(switch)
    yield _check_datapath(switch, is_module_loaded="openvswitch" in facts.kernel.loaded)
    yield _check_offload(switch)
    yield from _check_bridges(switch)
    yield _check_managers(switch)
    uses_userspace_datapath = any(bridge.datapath == "netdev" for bridge in switch.bridges)
    if switch.connections is not None and uses_userspace_datapath:
        used, maximum = switch.connections
        yield check_connection_table("switch", used, maximum, "ovs-appctl dpctl/ct-set-maxconns")


def _check_vswitchd(switch: SwitchFacts, causes: tuple[str, ...]) -> Fault:
    error = switch.vswitchd
    if error:
        return _fault(
            check="ovs-vswitchd",
            severity=Health.DOWN,
            reason=error,
            remedy=switch.start,
            explained_by=causes,
        )
    return _fault(check="ovs-vswitchd", severity=Health.OK, reason="ovs-vswitchd replies")


def _check_version(switch: SwitchFacts) -> Fault:
    numbers = re.match(r"(\d+)\.(\d+)", switch.version)
    minimum = ".".join(map(str, MIN_OVS_VERSION))
    if numbers is None:
        return _fault(
            check="version",
            severity=Health.DEGRADED,
            reason="the database does not contain the version of Open vSwitch",
            remedy="start ovs-vswitchd once",
        )
    if (int(numbers[1]), int(numbers[2])) < MIN_OVS_VERSION:
        return _fault(
            check="version",
            severity=Health.DOWN,
            reason=f"Open vSwitch {switch.version} is older than the required version {minimum}",
            remedy=f"install Open vSwitch {minimum} or later",
        )
    return _fault(check="version", severity=Health.OK, reason=f"Open vSwitch {switch.version}")


def _check_datapath(switch: SwitchFacts, *, is_module_loaded: bool) -> Fault:
    """Check that the kernel module is loaded if a managed bridge uses the kernel datapath ('system')."""
    bridge_counts = Counter(
        bridge.datapath or "system" for bridge in switch.bridges if bridge.owner is not None
    )
    used = ", ".join(
        f"{kind} for {counted(count, 'bridge')}" for kind, count in sorted(bridge_counts.items())
    )
    module_state = (
        "the openvswitch kernel module is loaded"
        if is_module_loaded
        else "the openvswitch kernel module is not loaded"
    )
    if bridge_counts["system"] and not is_module_loaded:
        return _fault(
            check="datapath",
            severity=Health.DOWN,
            reason=f"{used}, and {module_state}",
            remedy="load the kernel module: modprobe openvswitch",
        )
    return _fault(check="datapath", severity=Health.OK, reason=f"{used or 'no bridges yet'}; {module_state}")


def _check_offload(switch: SwitchFacts) -> Fault:
    """Warn if hardware offload is in effect, because a NIC may not count or meter offloaded flows."""
    check = "hardware offload"
    if not switch.hardware_offload:
        return _fault(check=check, severity=Health.OK, reason="off")
    uses_kernel_datapath = any((bridge.datapath or "system") == "system" for bridge in switch.bridges)
    if switch.dpdk or uses_kernel_datapath:
        return _fault(
            check=check,
            severity=Health.DEGRADED,
            reason=(
                "hardware offload is enabled (hw-offload=true), so NICs may ignore the meters of offloaded "
                "flows and may not count every packet"
            ),
            remedy=(
                "if rate limits are not enforced, set other_config:hw-offload=false and restart Open vSwitch"
            ),
        )
    return _fault(
        check=check,
        severity=Health.OK,
        reason="hw-offload=true has no effect on the userspace datapath without DPDK",
    )


def _check_bridges(switch: SwitchFacts) -> Iterator[Fault]:
    owned = [(bridge, bridge.owner) for bridge in switch.bridges if bridge.owner is not None]
    all_ok = True
    for bridge, owner in owned:
        problems = []
        if bridge.fail_mode != "secure":
            problems.append(f"fail_mode is '{bridge.fail_mode or 'standalone'}'")
        if bridge.controllers:
            problems.append(f"the bridge has other OpenFlow controllers: {', '.join(bridge.controllers)}")
        if problems:
            all_ok = False
            yield _fault(
                check="bridges",
                severity=Health.DOWN,
                reason=f"{bridge.name}: {', and '.join(problems)}",
                remedy=(
                    "find the other program that changes the settings of the bridge. While the vswitchctl "
                    "daemon is running, it restores the correct settings, in a sandbox at the next apply"
                ),
                topology=owner.topology,
                entity=owner.entity,
            )
    if all_ok:
        yield _fault(
            check="bridges",
            severity=Health.OK,
            reason=(
                "every managed bridge has fail_mode=secure, and no other controller is configured "
                f"(bridges checked: {len(owned)})"
            ),
        )


def _check_managers(switch: SwitchFacts) -> Fault:
    managers = list(switch.managers)
    if switch.ovn:
        managers.append(f"OVN at {switch.ovn}")
    if not managers:
        return _fault(
            check="managers", severity=Health.OK, reason="no other controller manages this Open vSwitch"
        )
    return _fault(
        check="managers",
        severity=Health.DEGRADED,
        reason=f"other controllers can change this Open vSwitch: {', '.join(managers)}",
        remedy=(
            "make sure that the other controllers use only their own bridges, or disconnect them: "
            "ovs-vsctl del-manager"
        ),
        concern=concerning("managers", *managers),
    )


def check_connection_table(area: Area, used: int, maximum: int, setting: str) -> Fault:
    """Report how full a conntrack table is. A full table drops new connections.

    `setting` is the command that raises the table's limit.
    """
    used_fraction = used / maximum if maximum else 0.0
    usage = f"{used} of {maximum} connections"
    if used_fraction < CONNTRACK_WARNING_RATIO:
        return Fault(area=area, check="connection table", severity=Health.OK, reason=usage)
    return Fault(
        area=area,
        check="connection table",
        severity=Health.DOWN if used_fraction >= CONNTRACK_ERROR_RATIO else Health.DEGRADED,
        reason=usage,
        remedy=(
            f"raise the limit of the connection table ({setting}), or list the connections that fill it: "
            "vswitchctl conns"
        ),
        concern=concerning(area, extent=used_fraction, margin=used_fraction / 20),
    )
