"""Find the flows and groups that the topology does not explain, and that traces therefore cannot judge.

The test packets come from the topology. A flow that matches other packets, such as one TCP port, can connect
two tenants without changing any trace.
"""

from collections.abc import Iterable, Iterator
from functools import partial

from vswitchctl.diagnostics.health.foreign_flows import foreign_flow_remedy
from vswitchctl.model.views.inventory import BridgeView
from vswitchctl.model.views.verify import AssumptionView, UnknownView
from vswitchctl.runtime.plurals import counted
from vswitchctl.topology.similar_names import list_some


def find_unknowns(bridge: BridgeView) -> Iterator[UnknownView]:
    unknown = partial(UnknownView, host=bridge.host, bridge=bridge.name)
    place = f"bridge {bridge.name} of host {bridge.host}"
    if bridge.controlled:
        yield unknown(
            kind="own-controller",
            reason=f"{place} belongs to a user's controller, so what it forwards was not verified",
            remedy="Test its endpoints with real packets.",
        )
    if bridge.read_error:
        yield unknown(
            kind="unread-bridge",
            reason=f"the flows and groups of {place} cannot be read: {bridge.read_error}",
            remedy=f"Show the details: vswitchctl doctor --host {bridge.host}",
        )
    if bridge.foreign_flows:
        yield unknown(
            kind="foreign-flows",
            reason=f"{place} has {counted(bridge.foreign_flows, 'flow')} that vswitchctl did not install",
            remedy=foreign_flow_remedy(bridge.name, bridge.host),
        )
    if bridge.foreign_groups:
        groups = counted(bridge.foreign_groups, "OpenFlow group")
        yield unknown(
            kind="foreign-groups",
            reason=f"{place} has {groups} that vswitchctl did not install",
            remedy=(
                f"List them on that host: ovs-ofctl -O OpenFlow15 dump-groups {bridge.name}. "
                "Then delete each foreign one: "
                f"ovs-ofctl -O OpenFlow15 del-groups {bridge.name} group_id=ID"
            ),
        )
    for app in bridge.third_party_apps:
        yield unknown(
            kind="third-party-app",
            reason=f"{place} has flows of the third-party app '{app}'",
            remedy="Review the flows of the app yourself, or uninstall it and restart the daemon.",
        )


def controller_assumptions(bridges: Iterable[str]) -> Iterator[AssumptionView]:
    """Name the bridges with a user's controller, each as TOPOLOGY/NAME, that share a host with a topology."""
    names = sorted(set(bridges))
    if names:
        yield AssumptionView(
            kind="own-controller",
            text=(
                "The controllers of these bridges are trusted, because they can change the tracked "
                f"connections of all tenants on their hosts: {list_some(names)}."
            ),
        )
