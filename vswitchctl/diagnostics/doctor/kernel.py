"""Check the kernel: modules, capabilities, clock, sysctls, and how full its conntrack table is."""

from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial

from vswitchctl.diagnostics.doctor.switch import check_connection_table
from vswitchctl.drivers.capabilities import NETWORK_CAPABILITIES
from vswitchctl.drivers.send_buffer import SUFFICIENT_BYTES
from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import (
    BUFFER_LIMIT,
    NEIGHBOUR_LIMIT,
    TERMINAL_LIMIT,
    HostFacts,
    KernelFacts,
)
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.health import Health
from vswitchctl.shell_words import shell_command

CAPABILITIES = {"CAP_DAC_OVERRIDE": 1, **NETWORK_CAPABILITIES}
"""The daemon's systemd unit grants these capabilities. The bit numbers are from linux/capability.h."""

RP_FILTER = "net.ipv4.conf.all.rp_filter"
RP_FILTER_STRICT = "1"
"""This value of rp_filter means strict reverse path filtering (RFC 3704 section 2.2).

The kernel then drops a packet if the route back to its source uses another device.
"""

LIMITS_FOR_LABS = {NEIGHBOUR_LIMIT: 16384, TERMINAL_LIMIT: 20000, BUFFER_LIMIT: SUFFICIENT_BYTES}
"""Mininet sets the first two limits if it runs as the host's root (mininet.util.fixLimits)."""

_fault = partial(Fault, area="kernel")


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    kernel = facts.kernel
    yield _check_modules(kernel, _required_modules(facts))
    yield from _check_nat_helpers(facts)
    yield _check_capabilities(kernel)
    yield _check_clock(kernel)
    yield from _check_sysctls(facts)
    yield from _check_shared_limits(kernel)
    uses_kernel_datapath = any((bridge.datapath or "system") == "system" for bridge in facts.switch.bridges)
    if kernel.connections is not None and uses_kernel_datapath:
        used, maximum = kernel.connections
        yield check_connection_table("kernel", used, maximum, "sysctl net.netfilter.nf_conntrack_max")


def _node_kinds(intent: Intent) -> set[str]:
    return {node.kind for stored in intent.values() for node in stored.topology.nodes.values()}


def _has_linux_bridges(facts: HostFacts) -> bool:
    return "linux-bridge" in _node_kinds(facts.intent)


def _has_checksum_detours(facts: HostFacts) -> bool:
    """Check whether VMs use the userspace datapath. See `checksum_detour.py`."""
    userspace = any(
        bridge.owner is not None and bridge.datapath == "netdev" for bridge in facts.switch.bridges
    )
    return userspace and "vm" in _node_kinds(facts.intent)


def _required_modules(facts: HostFacts) -> set[str]:
    needed = {"veth", "tun"}  # ovs-vswitchd needs the tun module to create userspace bridges.
    if _has_linux_bridges(facts):
        needed.add("bridge")
    if _has_checksum_detours(facts):
        needed.add("act_mirred")
    if any(bridge.owner is not None and bridge.datapath == "system" for bridge in facts.switch.bridges):
        needed |= {"openvswitch", "nf_conntrack"}
    return needed


def _check_modules(kernel: KernelFacts, needed: set[str]) -> Fault:
    missing = sorted(needed - kernel.loaded - kernel.found)
    if missing:
        return _fault(
            check="modules",
            severity=Health.DEGRADED,
            reason=f"these kernel modules are neither loaded nor installed: {', '.join(missing)}",
            remedy=f"run 'modprobe -a {' '.join(missing)}', or install the kernel's modules",
            concern=concerning("modules", *missing),
        )
    return _fault(check="modules", severity=Health.OK, reason=f"available: {', '.join(sorted(needed))}")


def _check_nat_helpers(facts: HostFacts) -> Iterator[Fault]:
    missing = sorted(facts.kernel.missing_helper_modules)
    routers = (router for stored in facts.intent.values() for router in stored.topology.routers.values())
    if missing and "openvswitch" in _required_modules(facts) and any(router.outside for router in routers):
        yield _fault(
            check="NAT helpers",
            severity=Health.DEGRADED,
            reason=(
                "FTP or TFTP transfers can fail through NAT, because the kernel cannot load these modules: "
                f"{', '.join(missing)}"
            ),
            remedy=f"run 'modprobe -a {' '.join(missing)}', and restart the vswitchctl daemon",
            concern=concerning("modules", *missing),
        )


def _check_capabilities(kernel: KernelFacts) -> Fault:
    missing = [name for name, bit in CAPABILITIES.items() if not kernel.capabilities & (1 << bit)]
    if missing:
        return _fault(
            check="capabilities",
            severity=Health.DOWN,
            reason=f"the process lacks these capabilities: {', '.join(missing)}",
            remedy="run vswitchctl as root, and check CapabilityBoundingSet in the systemd unit file",
        )
    return _fault(
        check="capabilities",
        severity=Health.OK,
        reason="vswitchctl has permission to create devices and namespaces",
    )


def _check_clock(kernel: KernelFacts) -> Fault:
    when = f"{datetime.fromtimestamp(kernel.now, UTC):%Y-%m-%d %H:%M:%SZ}"
    if kernel.now < kernel.built:
        return _fault(
            check="clock",
            severity=Health.DOWN,
            reason=f"the clock shows {when}, which is before this version of vswitchctl was built",
            remedy="set the clock, and enable time synchronisation: timedatectl set-ntp true",
        )
    if kernel.synchronised is False:
        return _fault(
            check="clock",
            severity=Health.DEGRADED,
            reason="the clock is not synchronised",
            remedy=(
                "synchronise the clock with chrony or 'timedatectl set-ntp true', because certificates and "
                "logs depend on the correct time"
            ),
        )
    return _fault(check="clock", severity=Health.OK, reason=when)


def _check_sysctls(facts: HostFacts) -> Iterator[Fault]:
    kernel = facts.kernel
    if kernel.sysctls.get(RP_FILTER) == RP_FILTER_STRICT and "tun" in _node_kinds(facts.intent):
        yield _fault(
            check="sysctls",
            severity=Health.DEGRADED,
            reason=(
                f"strict reverse path filtering is enabled ({RP_FILTER} = 1). The host drops a "
                "packet from a TUN device if the route back to the packet's source uses another "
                "device"
            ),
            remedy=f"use loose reverse path filtering: sysctl -w {RP_FILTER}=2",
        )
    else:
        yield _fault(
            check="sysctls", severity=Health.OK, reason="no sysctl setting interferes with the networks"
        )


def _check_shared_limits(kernel: KernelFacts) -> Iterator[Fault]:
    low = {name: value for name, value in kernel.shared_limits.items() if value < LIMITS_FOR_LABS[name]}
    if low:
        values = ", ".join(f"{name} = {value}" for name, value in low.items())
        settings = [f"{name}={LIMITS_FOR_LABS[name]}" for name in low]
        yield _fault(
            check="sandboxes",
            severity=Health.DEGRADED,
            reason=f"large labs or long queues can exhaust the host's limits for sandboxes: {values}",
            remedy=f"install the package, or let an administrator run '{shell_command('sysctl', *settings)}' "
            "and save that in /etc/sysctl.d",
            concern=concerning("sandboxes", *low),
        )
    elif kernel.shared_limits:
        yield _fault(check="sandboxes", severity=Health.OK, reason="the kernel's limits allow many labs")
