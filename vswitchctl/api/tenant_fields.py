"""Declare which fields of its own objects a tenant may read. A field that is not listed keeps its default."""

from functools import cache
from typing import Any, Final

from vswitchctl.model.views import (
    acls,
    connections,
    entities,
    flows,
    health,
    inventory,
    migrations,
    objects,
    trace,
    vms,
    warnings,
)
from vswitchctl.model.views.common import OnHost, View

VISIBLE: Final[dict[type, str]] = {
    OnHost: "host",
    acls.AclLogLine: (
        "number time topology acl rule verdict audit direction interface tenant tenant_id bridge packet "
        "description source left_out"
    ),
    acls.AclRuleView: (
        "topology generation acl number direction action words dns description source packets bytes "
        "default_deny_packets default_deny_bytes"
    ),
    acls.LearnedAddressView: "topology network peer name answer state seconds",
    connections.ConnectionView: (
        "topology tenant entity interface direction protocol original reply state timeout zone mark "
        "labels denied source"
    ),
    connections.EndsView: (
        "source destination source_port destination_port icmp_id icmp_type icmp_code packets bytes"
    ),
    connections.MacView: (
        "topology tenant network mac kind bridge port device ofport entity ip age ageing is_port_full source"
    ),
    connections.MeterBandView: "type rate burst prec_level",
    connections.MeterView: (
        "bridge id topology entity direction limits unit rate burst bands packets bytes dropped_packets "
        "dropped_bytes flows age foreign config source"
    ),
    entities.DeclaredView: "topology name entity source description",
    entities.GroupView: "tenant members addresses",
    entities.NetworkView: "tenant tag subnets gateway mtu endpoints dhcp implied status",
    entities.QosView: "profile",
    entities.RouterView: "tenant routes nat through_host status",
    flows.FlowView: (
        "bridge table table_id priority match actions words cookie entity rule source packets bytes "
        "packets_per_second bytes_per_second age idle_timeout hard_timeout flags drift"
    ),
    health.Blockage: "bridge peer ip_version spares_dhcp larger_than next_hop nat_router forward target",
    health.HealthView: "topology entity kind name health condition source blocks",
    inventory.EntityStatus: "entity status source addresses",
    inventory.LinkView: "topology name a b kind cost emulate devices status",
    inventory.PortView: "bridge name ofport type topology entity status",
    inventory.TenantView: "topology name networks namespaces endpoints status",
    inventory.TopologyView: "name generation applied status confirm_by",
    migrations.MigrationView: (
        "began id topology entity tenant tenant_id domain from_host to_host outcome reason steps connections "
        "left macs flows paused_ms handover"
    ),
    migrations.StepView: "phase step at_ms took_ms clock",
    objects.AclView: "rules",
    objects.AddressView: (
        "topology network number subnet address kind node_kind holder entity mac host dhcp source"
    ),
    objects.InterfaceView: (
        "node kind domain tenant network host linked_to mac addresses portgroup port_security acls audit qos "
        "dns_name dns_servers dns_search status"
    ),
    objects.NatView: (
        "kind address through_host protocol port target interface inside state check affinity health reason"
    ),
    objects.NodeView: "kind tenant host domain joined status",
    objects.PortGroupView: "tenant network policy interfaces",
    objects.RouteView: "kind to via",
    objects.RouterEntry: "topology router entity number tenant source description",
    objects.ShortNameView: "topology name node",
    objects.SubnetView: "topology network entity tenant subnet ranges dhcp size used reserved free source",
    trace.EqualPath: "bridges verdict links",
    trace.FaultView: "topology entity kind name",
    trace.Hop: "bridge table",
    trace.Prediction: "min_delay max_delay jitter min_rate max_rate min_loss max_loss",
    trace.Stage: "kind stops host bridge to_host vlan vni hops unmatched",
    trace.TraceView: "topology source delivered uncertain round_trip",
    trace.TracedPath: "bridge verdict decided states paths untraced_paths prediction missing_helper",
    vms.NicView: (
        "mac type model source portgroup mtu link_up warning device bridge topology entity network status "
        "code addresses addresses_from"
    ),
    vms.VmView: "domain uuid uri state",
    warnings.WarningView: "code entity message remedy",
}
"""A view also has the fields that are listed for its base classes."""


def build_visible[V: View](view: V, /, **given: Any) -> V:
    """Build a view from the visible fields of `view`, and from the values that are given for the tenant."""
    values = {name: _build_value(getattr(view, name)) for name in _list_visible(type(view))}
    return type(view)(**(values | given))


@cache
def _list_visible(kind: type) -> list[str]:
    return " ".join(VISIBLE.get(base, "") for base in kind.__mro__).split()


def _build_value(value: object) -> object:
    if isinstance(value, tuple):
        return tuple(map(_build_value, value))
    return build_visible(value) if isinstance(value, View) else value
