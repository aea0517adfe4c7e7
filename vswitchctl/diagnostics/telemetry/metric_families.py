"""Declare the names, labels and help texts of all Prometheus metrics.

The number of label values is bounded. Labels for topologies, bridges, ports, ACLs, rules and tenants name
only objects that exist or recently did. All other labels take their values from fixed lists.
"""

from dataclasses import dataclass
from typing import Literal

Kind = Literal["counter", "gauge", "histogram"]

FAMILIES: list[Family] = []
"""All metrics, in the order of their declarations."""


@dataclass(frozen=True, slots=True, eq=False)
class Family:
    """The definition of a Prometheus metric. The `name` of a counter includes the `_total` suffix."""

    name: str
    kind: Kind
    labels: tuple[str, ...]
    help: str


def _declare(name: str, labels: tuple[str, ...], description: str) -> Family:
    """Add a metric, whose type follows from the last word of its name."""
    kinds: dict[str, Kind] = {"total": "counter", "seconds": "histogram"}
    FAMILIES.append(Family(name, kinds.get(name.rsplit("_", maxsplit=1)[-1], "gauge"), labels, description))
    return FAMILIES[-1]


_PORT = ("topology", "tenant", "entity", "bridge", "port")
_RULE = ("topology", "tenant", "acl", "rule_id", "direction", "action", "rule")
_INTERFACE = ("topology", "tenant", "node", "interface", "network", "direction", "started", "tenant_id")
_TENANT = ("topology", "tenant")
_ROUTER = ("topology", "tenant", "router")
_BRIDGE = ("topology", "bridge")

_NAT_KIND = (
    "The label 'kind' has the value 'source' (source NAT), 'floating' (floating IP) or 'forward' (port "
    "forward). A packet from outside that matches no connection and no port forward counts as 'source'."
)


BUILD_INFO = _declare(
    "vswitchctl_build_info",
    ("version", "python"),
    "The value is always 1. The labels show the versions of vswitchctl and Python.",
)
TOPOLOGY_IN_SYNC = _declare(
    "vswitchctl_topology_in_sync",
    ("topology",),
    "The value is 1 if the last reconcile pass confirmed that the host matches the topology, and 0 "
    "otherwise.",
)
HEALTH = _declare(
    "vswitchctl_health",
    ("kind", "topology", "entity", "name"),
    "Health of a network component: 1 if it works, 0 if it is down, and 0.5 if it is degraded or its "
    "health is unknown.",
)
PROBLEM = _declare(
    "vswitchctl_problem",
    ("kind", "severity", "topology", "entity", "cause"),
    "The value is 1 for each problem that `vswitchctl status` reports, and the time series ends with the "
    "problem. The label 'severity' has the value 'down', 'degraded' or 'unknown'.",
)
HOST_INFO = _declare(
    "vswitchctl_host_info",
    ("name",),
    "The value is always 1, and the label is the name of this host.",
)
MAINTENANCE = _declare(
    "vswitchctl_host_in_maintenance",
    ("name",),
    "The value is 1 for each host of the cluster that is in maintenance.",
)
STATUS_CHECKS = _declare(
    "vswitchctl_status_checks_total",
    (),
    "Number of times that the daemon has looked for problems in the background.",
)
PORTS = tuple(
    _declare(f"vswitchctl_port_{name}_total", _PORT, f"Number of {what} since the port was opened.")
    for name, what in {
        "receive_packets": "packets that the switch has received on the port",
        "transmit_packets": "packets that the switch has sent on the port",
        "receive_bytes": "bytes that the switch has received on the port",
        "transmit_bytes": "bytes that the switch has sent on the port",
        "receive_drops": "incoming packets that the port has dropped",
        "transmit_drops": "outgoing packets that the port has dropped",
        "receive_errors": "receive errors on the port",
        "transmit_errors": "transmit errors on the port",
    }.items()
)
"""The port metrics must be in the same order as the fields of `PortCounts`."""

BRIDGE_FLOWS = _declare(
    "vswitchctl_bridge_flows",
    (*_BRIDGE, "table"),
    "Number of flows in the OpenFlow table, including flows that vswitchctl did not install.",
)
BRIDGE_UP = _declare(
    "vswitchctl_bridge_up",
    _BRIDGE,
    "The value is 1 if the daemon could read the counters of the bridge. Otherwise it is 0, and those "
    "counters are missing from the scrape.",
)
SESSION_UP = _declare(
    "vswitchctl_switch_session_up",
    _BRIDGE,
    "The value is 1 if the daemon has an OpenFlow session with the bridge, and 0 otherwise.",
)
BOND_MEMBER_UP = _declare(
    "vswitchctl_bond_member_up",
    ("topology", "entity", "member"),
    "The value is 1 if this member of an uplink's bond is up, and 0 otherwise. A bond member is up "
    "if it has a link. If the bond uses LACP, the bond member must also have negotiated LACP.",
)
DHCP_UP = _declare(
    "vswitchctl_dhcp_up",
    ("topology", "network"),
    "The value is 1 if the DHCP and DNS services of the network are running on this host, and 0 otherwise.",
)
UPLINK_LOOPS = _declare(
    "vswitchctl_uplink_loops",
    ("topology", "entity", "network"),
    "The value is 1 if the LAN behind the uplink has a loop, so that frames from this host come back "
    "through the uplink.",
)
RULE_PACKETS = _declare(
    "vswitchctl_acl_rule_packets_total", _RULE, "Number of packets that matched the ACL rule."
)
RULE_BYTES = _declare("vswitchctl_acl_rule_bytes_total", _RULE, "Number of bytes that matched the ACL rule.")
RULE_DROPS = _declare(
    "vswitchctl_acl_rule_drops_total",
    _RULE,
    "Number of packets that the ACL rule denied or rejected.",
)
RULES = RULE_PACKETS, RULE_BYTES, RULE_DROPS
INTERFACE_BYTES = _declare(
    "vswitchctl_interface_bytes_total",
    _INTERFACE,
    "Number of bytes that the interface sent (direction=out) or received (direction=in).",
)
OUTSIDE_BYTES = _declare(
    "vswitchctl_interface_outside_bytes_total",
    _INTERFACE,
    "Number of those bytes of the interface whose peer is on the outside.",
)
LIMIT_PACKETS, LIMIT_BYTES = (
    _declare(
        f"vswitchctl_limit_dropped_{what}_total",
        _INTERFACE,
        f"Number of {what} that the rate limits and the storm control of the interface or uplink dropped.",
    )
    for what in ("packets", "bytes")
)
TENANT_TRAFFIC = tuple(
    _declare(f"vswitchctl_tenant_{name}_total", _TENANT, f"Number of {what}.")
    for name, what in {
        "receive_packets": "packets that the tenant's endpoints sent",
        "transmit_packets": "packets that were sent to the tenant's endpoints",
        "receive_bytes": "bytes that the tenant's endpoints sent",
        "transmit_bytes": "bytes that were sent to the tenant's endpoints",
    }.items()
)
"""These metrics are in the order of the fields of `PortCounts`."""
TENANT_DROPS = _declare(
    "vswitchctl_tenant_drops_total",
    (*_TENANT, "reason"),
    "Number of packets that were dropped by the tenant's ports (reason=port), by its rate limits "
    "(reason=limit), or by ACLs that only this tenant uses (reason=acl).",
)
NAT_PACKETS = _declare(
    "vswitchctl_nat_packets_total",
    (*_ROUTER, "kind"),
    f"Number of packets that reached the router's NAT in either direction. {_NAT_KIND}",
)
NAT_BYTES = _declare(
    "vswitchctl_nat_bytes_total",
    (*_ROUTER, "kind"),
    f"Number of bytes that reached the router's NAT in either direction. {_NAT_KIND}",
)
NAT_DROPS = _declare(
    "vswitchctl_nat_drops_total",
    _ROUTER,
    "Number of packets of new outbound connections that the router dropped because no NAT port was free. "
    "Only the userspace datapath counts them. On the kernel datapath, read `insert_failed` in the output "
    "of `conntrack -S`, which also includes the host's own connections.",
)
PASS_SECONDS = _declare(
    "vswitchctl_reconcile_pass_seconds",
    (),
    "Time in seconds that each iteration of the reconcile loop takes.",
)
PASSES = _declare(
    "vswitchctl_reconcile_passes_total",
    ("result",),
    "Number of passes of the reconcile loop. The label 'result' has the value 'unchanged', "
    "'changed', 'failed' (a change was refused) or 'stale' (the state of the host could not be "
    "read).",
)
HANGING = _declare(
    "vswitchctl_reconcile_hanging",
    (),
    "The value is 1 while the reconcile loop for the host or for a remote switch is stuck, and 0 otherwise.",
)
FLOW_MODS = _declare(
    "vswitchctl_flow_mods_total",
    (),
    "Number of requests to add or delete a flow that the daemon sent to the switches.",
)
SWITCH_READS = _declare(
    "vswitchctl_switch_reads_total",
    (),
    "Number of times that the daemon read the counters of a bridge.",
)
DIRTY_BRIDGES = _declare(
    "vswitchctl_dirty_bridges", (), "Number of bridges whose flows the daemon must read again."
)
OPERATIONS = _declare(
    "vswitchctl_operations_running",
    (),
    "Number of apply and destroy operations that are in progress.",
)
PACKET_QUEUE = _declare(
    "vswitchctl_packet_in_queue_length",
    (),
    "Number of packet-in messages from the switches that are waiting for the daemon to process them.",
)
PACKETS_PUSHED_OUT = _declare(
    "vswitchctl_packet_in_drops_total",
    (),
    "Number of packet-in messages that the daemon dropped from its queue to make room for newer messages.",
)
DRIFT_FOUND = _declare(
    "vswitchctl_drift_found_total",
    (),
    "Number of times that an object on the host was changed and no longer matched the declared "
    "topology (drift).",
)
DRIFT_HEALED = _declare(
    "vswitchctl_drift_healed_total",
    (),
    "Number of times that a drifted topology object was restored to its declared state.",
)
MIGRATIONS = _declare(
    "vswitchctl_migrations_total",
    ("outcome",),
    "Number of VM migrations to this host. The label 'outcome' has the value 'finished', 'rolled-back' "
    "or 'failed'.",
)
MIGRATION_SECONDS = _declare(
    "vswitchctl_migration_phase_seconds",
    ("phase",),
    "Time in seconds that each phase of an incoming VM migration takes. The label 'phase' is "
    "'prepare', 'switch' (the switchover) or 'activate'.",
)
MIGRATED_CONNECTIONS = _declare(
    "vswitchctl_migration_connections_total",
    ("result",),
    "Number of tracked connections in incoming VM migrations. The label 'result' is 'carried' "
    "(transferred to this host) or 'left' (not transferred).",
)
DATABASE_UP = _declare(
    "vswitchctl_database_up",
    ("database",),
    "The value is 1 if the database replies, and 0 otherwise. The label 'database' names the database: "
    "'intent' or 'open_vswitch'.",
)
TRANSACTIONS = _declare(
    "vswitchctl_database_transactions_total",
    ("database", "result"),
    "Number of database transactions. The label 'result' has the value 'done' or 'failed'.",
)
TRANSACTION_SECONDS = _declare(
    "vswitchctl_database_transaction_seconds",
    ("database",),
    "Duration of database transactions, in seconds.",
)
EVENTS = _declare("vswitchctl_events_total", ("kind",), "Number of events that the daemon has recorded.")
EVENTS_LOST = _declare(
    "vswitchctl_events_lost_total",
    (),
    "Total number of events that the subscribers of the event stream have missed.",
)
FOLLOWERS = _declare(
    "vswitchctl_event_followers", (), "Number of clients that are subscribed to the event stream."
)
REQUESTS = _declare(
    "vswitchctl_api_requests_total",
    ("method", "route", "status"),
    "Number of responses of the REST API. The label 'route' is the path template, and is empty if no "
    "route matches the request.",
)

FAULT_GAUGES = (UPLINK_LOOPS,)
"""Each of these gauges is 1 while its fault, such as a network loop, is present."""

SUMS = (
    *RULES, INTERFACE_BYTES, OUTSIDE_BYTES, LIMIT_PACKETS, LIMIT_BYTES, *TENANT_TRAFFIC, TENANT_DROPS,
    NAT_PACKETS, NAT_BYTES, NAT_DROPS,
)  # fmt: skip
"""The metrics that `Sums` keeps, of which a tenant may read its own series."""
