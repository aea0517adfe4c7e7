"""Declare the names, labels and help texts of all Prometheus metrics.

The number of label values is bounded. Labels for topologies, bridges, ports, ACLs, rules and tenants name
only objects that currently exist. All other labels take their values from fixed lists.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True, slots=True)
class Family:
    """The definition of a Prometheus metric. The `name` of a counter includes the `_total` suffix."""

    name: str
    kind: Literal["counter", "gauge", "histogram"]
    labels: tuple[str, ...]
    help: str

    @property
    def base(self) -> str:
        return self.name.removesuffix("_total")


_PORT = ("topology", "tenant", "entity", "bridge", "port")
_RULE = ("topology", "tenant", "acl", "rule", "direction", "action")
_TENANT = ("topology", "tenant")
_ROUTER = ("topology", "tenant", "router")
_BRIDGE = ("topology", "bridge")

_NAT_KIND = (
    "The label 'kind' has the value 'source' (source NAT), 'floating' (floating IP) or 'forward' (port "
    "forward). A packet from outside that matches no connection and no port forward counts as 'source'."
)


def _port_counter_pair(what: str, received: str, sent: str) -> tuple[Family, Family]:
    return (
        Family(f"vswitchctl_port_receive_{what}_total", "counter", _PORT, received),
        Family(f"vswitchctl_port_transmit_{what}_total", "counter", _PORT, sent),
    )


BUILD_INFO = Family(
    "vswitchctl_build_info",
    "gauge",
    ("version", "python"),
    "The value is always 1. The labels show the versions of vswitchctl and Python.",
)
TOPOLOGY_IN_SYNC = Family(
    "vswitchctl_topology_in_sync",
    "gauge",
    ("topology",),
    (
        "The value is 1 if the last reconcile pass confirmed that the host matches the topology, and 0 "
        "otherwise."
    ),
)
HEALTH = Family(
    "vswitchctl_health",
    "gauge",
    ("kind", "topology", "entity", "name"),
    (
        "Health of a network component: 1 if it works, 0 if it is down, and 0.5 if it is degraded or its "
        "health is unknown."
    ),
)
PROBLEM = Family(
    "vswitchctl_problem",
    "gauge",
    ("kind", "severity", "topology", "entity", "cause"),
    (
        "The value is 1 for each problem that `vswitchctl status` reports, and the time series ends with the "
        "problem. The label 'severity' has the value 'down', 'degraded' or 'unknown'."
    ),
)
HOST_INFO = Family(
    "vswitchctl_host_info",
    "gauge",
    ("name",),
    "The value is always 1, and the label is the name of this host.",
)
MAINTENANCE = Family(
    "vswitchctl_host_in_maintenance",
    "gauge",
    ("name",),
    "The value is 1 for each host of the cluster that is in maintenance.",
)
STATUS_CHECKS = Family(
    "vswitchctl_status_checks_total",
    "counter",
    (),
    "Number of times that the daemon has looked for problems in the background.",
)
PORTS = (
    *_port_counter_pair(
        "packets",
        "Number of packets that the switch has received on the port since the port was opened.",
        "Number of packets that the switch has sent on the port since the port was opened.",
    ),
    *_port_counter_pair(
        "bytes",
        "Number of bytes that the switch has received on the port since the port was opened.",
        "Number of bytes that the switch has sent on the port since the port was opened.",
    ),
    *_port_counter_pair(
        "drops",
        "Number of incoming packets that the port has dropped since the port was opened.",
        "Number of outgoing packets that the port has dropped since the port was opened.",
    ),
    *_port_counter_pair(
        "errors",
        "Number of receive errors on the port since the port was opened.",
        "Number of transmit errors on the port since the port was opened.",
    ),
)
"""The port metrics must be in the same order as the fields of `PortCounts`."""

BRIDGE_FLOWS = Family(
    "vswitchctl_bridge_flows",
    "gauge",
    (*_BRIDGE, "table"),
    "Number of flows in the OpenFlow table, including flows that vswitchctl did not install.",
)
BRIDGE_UP = Family(
    "vswitchctl_bridge_up",
    "gauge",
    _BRIDGE,
    (
        "The value is 1 if the daemon could read the counters of the bridge. Otherwise it is 0, and those "
        "counters are missing from the scrape."
    ),
)
SESSION_UP = Family(
    "vswitchctl_switch_session_up",
    "gauge",
    _BRIDGE,
    "The value is 1 if the daemon has an OpenFlow session with the bridge, and 0 otherwise.",
)
BOND_MEMBER_UP = Family(
    "vswitchctl_bond_member_up",
    "gauge",
    ("topology", "entity", "member"),
    (
        "The value is 1 if this member of an uplink's bond is up, and 0 otherwise. A bond member is up "
        "if it has a link. If the bond uses LACP, the bond member must also have negotiated LACP."
    ),
)
DHCP_UP = Family(
    "vswitchctl_dhcp_up",
    "gauge",
    ("topology", "network"),
    "The value is 1 if the DHCP and DNS services of the network are running on this host, and 0 otherwise.",
)
UPLINK_LOOPS = Family(
    "vswitchctl_uplink_loops",
    "gauge",
    ("topology", "entity", "network"),
    (
        "The value is 1 if the LAN behind the uplink has a loop, so that frames from this host come back "
        "through the uplink."
    ),
)
RULE_PACKETS = Family(
    "vswitchctl_acl_rule_packets_total", "counter", _RULE, "Number of packets that matched the ACL rule."
)
RULE_BYTES = Family(
    "vswitchctl_acl_rule_bytes_total", "counter", _RULE, "Number of bytes that matched the ACL rule."
)
RULE_DROPS = Family(
    "vswitchctl_acl_rule_drops_total",
    "counter",
    _RULE,
    "Number of packets that the ACL rule denied or rejected.",
)
TENANT_RX_PACKETS = Family(
    "vswitchctl_tenant_receive_packets_total",
    "counter",
    _TENANT,
    "Number of packets that the tenant's endpoints sent.",
)
TENANT_TX_PACKETS = Family(
    "vswitchctl_tenant_transmit_packets_total",
    "counter",
    _TENANT,
    "Number of packets that were sent to the tenant's endpoints.",
)
TENANT_RX_BYTES = Family(
    "vswitchctl_tenant_receive_bytes_total",
    "counter",
    _TENANT,
    "Number of bytes that the tenant's endpoints sent.",
)
TENANT_TX_BYTES = Family(
    "vswitchctl_tenant_transmit_bytes_total",
    "counter",
    _TENANT,
    "Number of bytes that were sent to the tenant's endpoints.",
)
TENANT_DROPS = Family(
    "vswitchctl_tenant_drops_total",
    "counter",
    (*_TENANT, "reason"),
    (
        "Number of packets that were dropped by the tenant's ports (reason=port), or by ACLs that only "
        "this tenant uses (reason=acl)."
    ),
)
NAT_PACKETS = Family(
    "vswitchctl_nat_packets_total",
    "counter",
    (*_ROUTER, "kind"),
    f"Number of packets that reached the router's NAT in either direction. {_NAT_KIND}",
)
NAT_BYTES = Family(
    "vswitchctl_nat_bytes_total",
    "counter",
    (*_ROUTER, "kind"),
    f"Number of bytes that reached the router's NAT in either direction. {_NAT_KIND}",
)
NAT_DROPS = Family(
    "vswitchctl_nat_drops_total",
    "counter",
    _ROUTER,
    (
        "Number of packets of new outbound connections that the router dropped because no NAT port was free. "
        "Only the userspace datapath counts them. On the kernel datapath, read `insert_failed` in the output "
        "of `conntrack -S`, which also includes the host's own connections."
    ),
)
PASS_SECONDS = Family(
    "vswitchctl_reconcile_pass_seconds",
    "histogram",
    (),
    "Time in seconds that each iteration of the reconcile loop takes.",
)
PASSES = Family(
    "vswitchctl_reconcile_passes_total",
    "counter",
    ("result",),
    (
        "Number of passes of the reconcile loop. The label 'result' has the value 'unchanged', "
        "'changed', 'failed' (a change was refused) or 'stale' (the state of the host could not be "
        "read)."
    ),
)
HANGING = Family(
    "vswitchctl_reconcile_hanging",
    "gauge",
    (),
    "The value is 1 while the reconcile loop for the host or for a remote switch is stuck, and 0 otherwise.",
)
FLOW_MODS = Family(
    "vswitchctl_flow_mods_total",
    "counter",
    (),
    "Number of requests to add or delete a flow that the daemon sent to the switches.",
)
SWITCH_READS = Family(
    "vswitchctl_switch_reads_total",
    "counter",
    (),
    "Number of times that the daemon read the counters of a bridge.",
)
DIRTY_BRIDGES = Family(
    "vswitchctl_dirty_bridges", "gauge", (), "Number of bridges whose flows the daemon must read again."
)
OPERATIONS = Family(
    "vswitchctl_operations_running",
    "gauge",
    (),
    "Number of apply and destroy operations that are in progress.",
)
PACKET_QUEUE = Family(
    "vswitchctl_packet_in_queue_length",
    "gauge",
    (),
    "Number of packet-in messages from the switches that are waiting for the daemon to process them.",
)
PACKETS_PUSHED_OUT = Family(
    "vswitchctl_packet_in_drops_total",
    "counter",
    (),
    "Number of packet-in messages that the daemon dropped from its queue to make room for newer messages.",
)
DRIFT_FOUND = Family(
    "vswitchctl_drift_found_total",
    "counter",
    (),
    (
        "Number of times that an object on the host was changed and no longer matched the declared "
        "topology (drift)."
    ),
)
DRIFT_HEALED = Family(
    "vswitchctl_drift_healed_total",
    "counter",
    (),
    "Number of times that a drifted topology object was restored to its declared state.",
)
MIGRATIONS = Family(
    "vswitchctl_migrations_total",
    "counter",
    ("outcome",),
    (
        "Number of VM migrations to this host. The label 'outcome' has the value 'finished', 'rolled-back' "
        "or 'failed'."
    ),
)
MIGRATION_SECONDS = Family(
    "vswitchctl_migration_phase_seconds",
    "histogram",
    ("phase",),
    (
        "Time in seconds that each phase of an incoming VM migration takes. The label 'phase' is "
        "'prepare', 'switch' (the switchover) or 'activate'."
    ),
)
MIGRATED_CONNECTIONS = Family(
    "vswitchctl_migration_connections_total",
    "counter",
    ("result",),
    (
        "Number of tracked connections in incoming VM migrations. The label 'result' is 'carried' "
        "(transferred to this host) or 'left' (not transferred)."
    ),
)
DATABASE_UP = Family(
    "vswitchctl_database_up",
    "gauge",
    ("database",),
    (
        "The value is 1 if the database replies, and 0 otherwise. The label 'database' names the database: "
        "'intent' or 'open_vswitch'."
    ),
)
TRANSACTIONS = Family(
    "vswitchctl_database_transactions_total",
    "counter",
    ("database", "result"),
    "Number of database transactions. The label 'result' has the value 'done' or 'failed'.",
)
TRANSACTION_SECONDS = Family(
    "vswitchctl_database_transaction_seconds",
    "histogram",
    ("database",),
    "Duration of database transactions, in seconds.",
)
EVENTS = Family(
    "vswitchctl_events_total", "counter", ("kind",), "Number of events that the daemon has recorded."
)
EVENTS_LOST = Family(
    "vswitchctl_events_lost_total",
    "counter",
    (),
    "Total number of events that the subscribers of the event stream have missed.",
)
FOLLOWERS = Family(
    "vswitchctl_event_followers", "gauge", (), "Number of clients that are subscribed to the event stream."
)
REQUESTS = Family(
    "vswitchctl_api_requests_total",
    "counter",
    ("method", "route", "status"),
    (
        "Number of responses of the REST API. The label 'route' is the path template, and is empty if no "
        "route matches the request."
    ),
)

FAULT_GAUGES = (UPLINK_LOOPS,)
"""Each of these gauges is 1 while its fault, such as a network loop, is present."""

FAMILIES: tuple[Family, ...] = (
    BUILD_INFO, TOPOLOGY_IN_SYNC, HEALTH, PROBLEM, HOST_INFO, MAINTENANCE, STATUS_CHECKS,
    *PORTS, BRIDGE_FLOWS, BRIDGE_UP, SESSION_UP, BOND_MEMBER_UP,
    DHCP_UP, UPLINK_LOOPS, RULE_PACKETS, RULE_BYTES,
    RULE_DROPS, TENANT_RX_PACKETS, TENANT_TX_PACKETS, TENANT_RX_BYTES, TENANT_TX_BYTES, TENANT_DROPS,
    NAT_PACKETS, NAT_BYTES, NAT_DROPS,
    PASS_SECONDS, PASSES, HANGING, FLOW_MODS, SWITCH_READS, DIRTY_BRIDGES, OPERATIONS, PACKET_QUEUE,
    PACKETS_PUSHED_OUT, DRIFT_FOUND, DRIFT_HEALED, MIGRATIONS, MIGRATION_SECONDS, MIGRATED_CONNECTIONS,
    DATABASE_UP, TRANSACTIONS, TRANSACTION_SECONDS, EVENTS, EVENTS_LOST, FOLLOWERS, REQUESTS,
)  # fmt: skip
