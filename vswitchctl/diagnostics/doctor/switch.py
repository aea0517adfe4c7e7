"""Check that Open vSwitch runs, and check its version, datapath, offload, bridges and managers."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from functools import partial

from vswitchctl.model.state.host_facts import HostFacts, SwitchFacts
from vswitchctl.model.views.doctor import Area, FindingView
from vswitchctl.text.plurals import counted

MIN_OVS_VERSION = (3, 1)
"""This is the oldest version of Open vSwitch that vswitchctl supports."""

CONNTRACK_WARNING_RATIO = 0.8
CONNTRACK_ERROR_RATIO = 0.95
"""A conntrack table causes a warning when it is 80% full, and an error when it is 95% full."""

_finding = partial(FindingView, area="switch")


def findings(facts: HostFacts) -> Iterator[FindingView]:
    switch = facts.switch
    yield _check_vswitchd(switch)
    # `unknown` says why the database cannot be read, and `start` says how to start Open vSwitch.
    if switch.unknown:
        yield _finding(
            check="Open vSwitch database",
            level="error",
            found=switch.unknown,
            remedy=switch.start,
        )
        return
    yield _finding(
        check="Open vSwitch database", level="ok", found=f"the database replies at {switch.remote}"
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


def _check_vswitchd(switch: SwitchFacts) -> FindingView:
    error = switch.vswitchd
    if error:
        return _finding(
            check="ovs-vswitchd",
            level="error",
            found=error,
            remedy=switch.start,
        )
    return _finding(check="ovs-vswitchd", level="ok", found="ovs-vswitchd replies")


def _check_version(switch: SwitchFacts) -> FindingView:
    numbers = re.match(r"(\d+)\.(\d+)", switch.version)
    minimum = ".".join(map(str, MIN_OVS_VERSION))
    if numbers is None:
        return _finding(
            check="version",
            level="warning",
            found="the database does not contain the version of Open vSwitch",
            remedy="start ovs-vswitchd once",
        )
    if (int(numbers[1]), int(numbers[2])) < MIN_OVS_VERSION:
        return _finding(
            check="version",
            level="error",
            found=f"Open vSwitch {switch.version} is older than the required version {minimum}",
            remedy=f"install Open vSwitch {minimum} or later",
        )
    return _finding(check="version", level="ok", found=f"Open vSwitch {switch.version}")


def _check_datapath(switch: SwitchFacts, *, is_module_loaded: bool) -> FindingView:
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
        return _finding(
            check="datapath",
            level="error",
            found=f"{used}, and {module_state}",
            remedy="load the kernel module: modprobe openvswitch",
        )
    return _finding(check="datapath", level="ok", found=f"{used or 'no bridges yet'}; {module_state}")


def _check_offload(switch: SwitchFacts) -> FindingView:
    """Warn if hardware offload is in effect, because a NIC may not count or meter offloaded flows."""
    check = "hardware offload"
    if not switch.hardware_offload:
        return _finding(check=check, level="ok", found="off")
    uses_kernel_datapath = any((bridge.datapath or "system") == "system" for bridge in switch.bridges)
    if switch.dpdk or uses_kernel_datapath:
        return _finding(
            check=check,
            level="warning",
            found=(
                "hardware offload is enabled (hw-offload=true), so NICs may ignore the meters of offloaded "
                "flows and may not count every packet"
            ),
            remedy=(
                "if rate limits are not enforced, set other_config:hw-offload=false and restart Open vSwitch"
            ),
        )
    return _finding(
        check=check, level="ok", found="hw-offload=true has no effect on the userspace datapath without DPDK"
    )


def _check_bridges(switch: SwitchFacts) -> Iterator[FindingView]:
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
            yield _finding(
                check="bridges",
                level="error",
                found=f"{bridge.name}: {', and '.join(problems)}",
                remedy=(
                    "find the other program that changes the settings of the bridge. While the vswitchctl "
                    "daemon is running, it restores the correct settings"
                ),
                topology=owner.topology,
                entity=owner.entity,
            )
    if all_ok:
        yield _finding(
            check="bridges",
            level="ok",
            found=(
                "every managed bridge has fail_mode=secure, and no other controller is configured "
                f"(bridges checked: {len(owned)})"
            ),
        )


def _check_managers(switch: SwitchFacts) -> FindingView:
    managers = list(switch.managers)
    if switch.ovn:
        managers.append(f"OVN at {switch.ovn}")
    if not managers:
        return _finding(check="managers", level="ok", found="no other controller manages this Open vSwitch")
    return _finding(
        check="managers",
        level="warning",
        found=f"other controllers can change this Open vSwitch: {', '.join(managers)}",
        remedy=(
            "make sure that the other controllers use only their own bridges, or disconnect them: "
            "ovs-vsctl del-manager"
        ),
    )


def check_connection_table(area: Area, used: int, maximum: int, setting: str) -> FindingView:
    """Report how full a conntrack table is. A full table drops new connections.

    `setting` is the command that raises the table's limit.
    """
    used_fraction = used / maximum if maximum else 0.0
    usage = f"{used} of {maximum} connections"
    if used_fraction < CONNTRACK_WARNING_RATIO:
        return FindingView(area=area, check="connection table", level="ok", found=usage)
    return FindingView(
        area=area,
        check="connection table",
        level="error" if used_fraction >= CONNTRACK_ERROR_RATIO else "warning",
        found=usage,
        remedy=(
            f"raise the limit of the connection table ({setting}), or list the connections that fill it: "
            "vswitchctl conns"
        ),
    )
