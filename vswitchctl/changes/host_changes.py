"""Build the plan for one host or remote switch by comparing its desired state with its observed state."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from vswitchctl.changes.vm_protection import lost_limit_warnings
from vswitchctl.diagnostics.inventory.views import change_view, flow_changes, meter_changes
from vswitchctl.drivers.netlink.displaced_routes import find_displaced_routes
from vswitchctl.drivers.netns import find_processes
from vswitchctl.errors import UserError
from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import Section
from vswitchctl.model.flow import FlowKey, FlowValue
from vswitchctl.model.meter import supported_meters
from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.domains import VmFacts
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import DesiredState, ObservedNetlink, ObservedOvs
from vswitchctl.model.views.plan import FlowCount, PlanView
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.reconcile.diff import Delta, diff
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.similar_names import list_some

MAX_LISTED_FLOWS: Final = 100_000
"""A listed flow takes some kilobytes of memory, and ACLs may need a million flows."""


def host_port_warnings(changes: Iterable[Change], netlink: ObservedNetlink) -> Iterator[WarningView]:
    """Warn that the host's IP addresses will move between a network device and a bridge port.

    The warnings include advice on keeping the host reachable.
    """
    for change in changes:
        if change.kind is not Kind.HOST_PORT:
            continue
        device = str(change.key)
        if change.action is Action.REMOVE:
            yield WarningView(
                code="host-addresses-move",
                entity=change.owner.entity,
                message="this host's IP addresses and routes move back from port "
                f"'{change.observed.port}' to device '{device}', and the host's connections pause "
                "during the move",
                concern=concerning("to-device"),
            )
            continue
        port = change.desired.port
        addressed = netlink.addressed.get(device)
        addresses = sorted(addressed.addresses) if addressed is not None else []
        move = (
            f"this change will move the host's IP addresses and routes from device "
            f"'{device}' to port '{port}'. The host's connections will pause during the move"
        )
        if addresses:
            move += f". The affected IP addresses are {', '.join(addresses)}"
        confirm = "Apply with --confirm 60, so that the change is rolled back if you lose access to the host"
        rename = (
            f"After the change, use the port name '{port}' instead of the device name '{device}' in this "
            "host's network configuration and DHCP client, and use both names in its firewall. With netplan, "
            f"leave 'match' and 'set-name' under '{device}', add 'accept-ra: false' there, and move the "
            f"other keys. If the host uses systemd-resolved, the DNS servers of '{device}' stop working "
            f"until you configure them for '{port}'"
        )
        yield WarningView(
            code="host-addresses-move",
            entity=change.owner.entity,
            message=move,
            remedy=f"{confirm}. {rename}",
            concern=concerning("to-port"),
        )


def describe_processes(processes: Mapping[int, str]) -> str:
    """Name the first few processes that `find_processes` has found in a namespace."""
    return list_some([f"{name} (PID {pid})" for pid, name in sorted(processes.items())])


def stranded_process_warnings(changes: Iterable[Change]) -> Iterator[WarningView]:
    """Warn about the processes, such as containers, that run in the namespace of a deleted node."""
    owners = {
        str(change.key): change.owner
        for change in changes
        if (change.kind, change.action) == (Kind.NAMESPACE, Action.REMOVE)
        and change.owner.entity == Section.NODES.id(str(change.key))
    }
    for namespace, processes in sorted(find_processes(owners).items()):
        names = describe_processes(processes)
        yield WarningView(
            code="processes-stranded",
            entity=owners[namespace].entity,
            message=f"these processes run in the namespace and lose their network: {names}. They do not "
            "get it back with a new node of the same name until you restart them",
        )


def displaced_route_warnings(changes: Iterable[Change], topology: str) -> Iterator[WarningView]:
    """Warn before a new route of an external node takes the traffic of its namespace's own route."""
    for change in changes:
        if change.kind is not Kind.NAMESPACE or change.action is Action.REMOVE:
            continue
        if change.owner.topology != topology or not change.desired.external:
            continue
        existing = frozenset() if change.observed is None else change.observed.routes
        for route in find_displaced_routes(str(change.key), change.desired.routes - existing):
            yield WarningView(
                code="route-displaced",
                entity=change.owner.entity,
                message=route.reason,
                remedy=route.remedy,
                concern=route.concern,
            )


def _only_joins_or_leaves(change: Change) -> bool:
    """Check whether a change adds or removes an external namespace.

    Such a namespace is only connected or disconnected, so the plan must not list it as created or deleted.
    """
    if change.kind is not Kind.NAMESPACE or change.action is Action.CHANGE:
        return False
    return bool((change.desired or change.observed).external)


def _released_taps(changes: Iterable[Change]) -> set[str]:
    return {
        str(change.key) for change in changes if change.kind is Kind.TAP and change.action is Action.REMOVE
    }


def _count_flows(bridge: str, delta: Delta[FlowKey, FlowValue]) -> FlowCount:
    return FlowCount(bridge=bridge, add=len(delta.add), change=len(delta.change), remove=len(delta.remove))


def _refuse_long_listing(counts: Iterable[FlowCount]) -> None:
    total = sum(count.add + count.change + count.remove for count in counts)
    if total > MAX_LISTED_FLOWS:
        raise UserError(
            f"the plan would list {total:,} or more flows of one host, but the limit is {MAX_LISTED_FLOWS:,}",
            "leave out --flows, and the plan counts them instead",
        )


def build_host_plan(
    loop: LoopHandle,
    stored: Stored,
    desired: DesiredState,
    netlink: ObservedNetlink,
    ovs: ObservedOvs,
    *,
    flows: bool,
    warnings: tuple[WarningView, ...] = (),
    vms: VmFacts | None = None,
) -> PlanView:
    """Return the planned changes to the devices, meters and flows of one host or remote switch.

    Pass `flows=True` to list each changed flow. Omit `vms` for a remote switch, which has no VMs. Raises
    Unreachable.
    """
    name = stored.topology.name
    with loop.paused():
        host_changes = loop.preview.diff_devices(desired, netlink, ovs)
    changes = [
        change
        for change in host_changes
        if change.owner.topology == name and not _only_joins_or_leaves(change)
    ]

    released = _released_taps(changes)
    if released and vms is not None:
        warnings += tuple(lost_limit_warnings(released, vms))
    warnings += (*host_port_warnings(changes, netlink), *stranded_process_warnings(changes))
    warnings += tuple(displaced_route_warnings(host_changes, name))

    views = [change_view(change, stored.sources) for change in changes]
    flow_counts = []
    foreign = [f"{item.kind} {item.name}" for item in ovs.foreign]
    existing_bridges = {bridge for bridge, spec in ovs.owned.bridges.items() if spec.owner.topology == name}
    desired_bridges = {
        bridge for bridge in desired.flows if desired.ovs.bridges[bridge].owner.topology == name
    }
    for bridge in sorted(existing_bridges | desired_bridges):
        observed_meters = loop.meters(bridge) if bridge in existing_bridges else None
        desired_meters = desired.meters.get(bridge, {})
        if observed_meters:
            supported = supported_meters(desired_meters, highest_id=observed_meters.most)
            meter_delta = diff(supported, observed_meters.owned)
        else:
            meter_delta = diff(desired_meters, {})
        views.extend(meter_changes(bridge, meter_delta, desired.meter_owners, stored))
        if observed_meters is not None:
            foreign += [f"meter {bridge}:{meter_id}" for meter_id in observed_meters.foreign]

        with loop.paused():
            # Unlike `existing_bridges`, this test also accepts a bridge that another topology owns.
            observed_flows = loop.flows(bridge).owned if bridge in ovs.owned.bridges else None
            flow_delta = loop.preview.diff_flows(bridge, desired.flows.get(bridge), observed_flows)
        if flow_delta:
            flow_counts.append(_count_flows(bridge, flow_delta))
        if flows:
            _refuse_long_listing(flow_counts)
            views.extend(flow_changes(bridge, flow_delta, desired, stored))
    return PlanView(
        topology=name,
        generation=stored.generation,
        changes=tuple(views),
        flows=tuple(flow_counts),
        warning_details=warnings,
        foreign=tuple(sorted(foreign)),
    )
