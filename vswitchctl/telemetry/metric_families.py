"""All Prometheus metrics with their labels: the one place that names them.

Labels are bounded: topologies, bridges, ports, ACLs, rules and tenants by what is declared and there now,
the others by the lists of words that this program has.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True, slots=True)
class Family:
    """name: with its `_total` where it is a counter."""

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


def _ports(what: str, received: str, sent: str) -> tuple[Family, Family]:
    return (
        Family(f"vswitchctl_port_receive_{what}_total", "counter", _PORT, f"{received}, since it was opened"),
        Family(f"vswitchctl_port_transmit_{what}_total", "counter", _PORT, f"{sent}, since it was opened"),
    )


BUILD_INFO = Family("vswitchctl_build_info", "gauge", ("version", "python"), "1, for this version")
TOPOLOGY_IN_SYNC = Family(
    "vswitchctl_topology_in_sync", "gauge", ("topology",), "1 where the last pass read it back as declared"
)
HEALTH = Family(
    "vswitchctl_health",
    "gauge",
    ("kind", "topology", "entity", "name"),
    "1 if the part works, 0 if it is down, and 0.5 if it is degraded or its health is unknown",
)
PORTS = (
    *_ports("packets", "Packets that came into the switch by the port", "Packets that left by it"),
    *_ports("bytes", "Bytes that came into the switch by the port", "Bytes that left by it"),
    *_ports("drops", "Packets that the port dropped on the way in", "Packets that it dropped on the way out"),
    *_ports("errors", "Errors of the port on the way in", "Errors of the port on the way out"),
)
"""In the order of `model.counters.PortCounts`."""
BRIDGE_FLOWS = Family(
    "vswitchctl_bridge_flows", "gauge", (*_BRIDGE, "table"), "Flows in a table, regardless of their owner"
)
BRIDGE_UP = Family("vswitchctl_bridge_up", "gauge", _BRIDGE, "1 where the bridge's counters could be read")
SESSION_UP = Family("vswitchctl_switch_session_up", "gauge", _BRIDGE, "1 where there is an OpenFlow session")
BOND_MEMBER_UP = Family(
    "vswitchctl_bond_member_up",
    "gauge",
    ("topology", "entity", "member"),
    "1 where the interface of an uplink's bond has a link, and LACP where the bond has it",
)
DHCP_UP = Family(
    "vswitchctl_dhcp_up",
    "gauge",
    ("topology", "network"),
    "1 where the DHCP and DNS services of the network on this host run",
)
UPLINK_LOOPS = Family(
    "vswitchctl_uplink_loops",
    "gauge",
    ("topology", "entity", "network"),
    "1 where what this host sends comes back by the uplink: a loop on the LAN behind it",
)
RULE_PACKETS = Family("vswitchctl_acl_rule_packets_total", "counter", _RULE, "Packets that matched the rule")
RULE_BYTES = Family("vswitchctl_acl_rule_bytes_total", "counter", _RULE, "Bytes of those")
RULE_DROPS = Family(
    "vswitchctl_acl_rule_drops_total", "counter", _RULE, "Packets that the rule denied or rejected"
)
TENANT_RX_PACKETS = Family(
    "vswitchctl_tenant_receive_packets_total", "counter", _TENANT, "Packets that the tenant's ends sent"
)
TENANT_TX_PACKETS = Family(
    "vswitchctl_tenant_transmit_packets_total", "counter", _TENANT, "Packets that went to the tenant's ends"
)
TENANT_RX_BYTES = Family("vswitchctl_tenant_receive_bytes_total", "counter", _TENANT, "Bytes that they sent")
TENANT_TX_BYTES = Family(
    "vswitchctl_tenant_transmit_bytes_total", "counter", _TENANT, "Bytes that went to them"
)
TENANT_DROPS = Family(
    "vswitchctl_tenant_drops_total",
    "counter",
    (*_TENANT, "reason"),
    "Packets of the tenant's that its ports dropped (reason port), or ACLs that only it names (reason acl)",
)
NAT_PACKETS = Family(
    "vswitchctl_nat_packets_total",
    "counter",
    (*_ROUTER, "kind"),
    "Packets that came to a router's NAT, from inside and outside, by what translates them: source (nat), "
    "floating, forward",
)
NAT_BYTES = Family("vswitchctl_nat_bytes_total", "counter", (*_ROUTER, "kind"), "Bytes of those")
NAT_DROPS = Family(
    "vswitchctl_nat_drops_total",
    "counter",
    _ROUTER,
    "Packets of new connections to the outside for which no port was free",
)
PASS_SECONDS = Family(
    "vswitchctl_reconcile_pass_seconds", "histogram", (), "How long passes of the reconcile loop took"
)
PASSES = Family(
    "vswitchctl_reconcile_passes_total",
    "counter",
    ("result",),
    "Passes: unchanged, changed, failed (something was refused), stale (the host could not be read)",
)
HANGING = Family(
    "vswitchctl_reconcile_hanging",
    "gauge",
    (),
    "1 while the reconcile loop of the host or of a remote switch hangs",
)
FLOW_MODS = Family("vswitchctl_flow_mods_total", "counter", (), "Flows sent to switches, to add or remove")
SWITCH_READS = Family("vswitchctl_switch_reads_total", "counter", (), "Reads of a bridge's counters")
DIRTY_BRIDGES = Family("vswitchctl_dirty_bridges", "gauge", (), "Bridges with flows to be read again")
OPERATIONS = Family("vswitchctl_operations_running", "gauge", (), "Applies and destroys under way")
PACKET_QUEUE = Family(
    "vswitchctl_packet_in_queue_length", "gauge", (), "Packets that switches sent up and that wait"
)
PACKETS_PUSHED_OUT = Family(
    "vswitchctl_packet_in_drops_total", "counter", (), "Packets that newer ones pushed out of that queue"
)
DRIFT_FOUND = Family(
    "vswitchctl_drift_found_total", "counter", (), "Entities found altered without a change of the topology"
)
DRIFT_HEALED = Family("vswitchctl_drift_healed_total", "counter", (), "Those that are as declared again")
MIGRATIONS = Family(
    "vswitchctl_migrations_total",
    "counter",
    ("outcome",),
    "Migrations of guests to this host: finished, rolled-back, failed",
)
MIGRATION_SECONDS = Family(
    "vswitchctl_migration_phase_seconds",
    "histogram",
    ("phase",),
    "How long phases of those took: prepare, switch, activate",
)
MIGRATED_CONNECTIONS = Family(
    "vswitchctl_migration_connections_total",
    "counter",
    ("result",),
    "Connections of those guests: carried, left",
)
DATABASE_UP = Family(
    "vswitchctl_database_up", "gauge", ("database",), "1 where it answers: intent, open_vswitch"
)
TRANSACTIONS = Family(
    "vswitchctl_database_transactions_total", "counter", ("database", "result"), "Transactions: done, failed"
)
TRANSACTION_SECONDS = Family(
    "vswitchctl_database_transaction_seconds", "histogram", ("database",), "How long transactions took"
)
EVENTS = Family("vswitchctl_events_total", "counter", ("kind",), "Events written down")
EVENTS_LOST = Family(
    "vswitchctl_events_lost_total", "counter", (), "Events that subscribers missed, all subscribers together"
)
FOLLOWERS = Family("vswitchctl_event_followers", "gauge", (), "Subscribers of the event stream")
REQUESTS = Family(
    "vswitchctl_api_requests_total",
    "counter",
    ("method", "route", "status"),
    "Answers of the REST API; route is the template, '' where no call has the address",
)

FAMILIES: tuple[Family, ...] = (
    BUILD_INFO, TOPOLOGY_IN_SYNC, HEALTH, *PORTS, BRIDGE_FLOWS, BRIDGE_UP, SESSION_UP, BOND_MEMBER_UP,
    DHCP_UP, UPLINK_LOOPS, RULE_PACKETS, RULE_BYTES,
    RULE_DROPS, TENANT_RX_PACKETS, TENANT_TX_PACKETS, TENANT_RX_BYTES, TENANT_TX_BYTES, TENANT_DROPS,
    NAT_PACKETS, NAT_BYTES, NAT_DROPS,
    PASS_SECONDS, PASSES, HANGING, FLOW_MODS, SWITCH_READS, DIRTY_BRIDGES, OPERATIONS, PACKET_QUEUE,
    PACKETS_PUSHED_OUT, DRIFT_FOUND, DRIFT_HEALED, MIGRATIONS, MIGRATION_SECONDS, MIGRATED_CONNECTIONS,
    DATABASE_UP, TRANSACTIONS, TRANSACTION_SECONDS, EVENTS, EVENTS_LOST, FOLLOWERS, REQUESTS,
)  # fmt: skip


def table() -> str:
    """The table of `docs/metrics.md`."""
    rows = (
        f"| `{name}` | {kind} | {', '.join(f'`{label}`' for label in labels)} | {text} |"
        for name, kind, labels, text in ((f.name, f.kind, f.labels, f.help) for f in FAMILIES)
    )
    return "\n".join(("| name | type | labels | what |", "| --- | --- | --- | --- |", *rows)) + "\n"
