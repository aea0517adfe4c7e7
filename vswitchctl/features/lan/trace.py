"""Tell a trace in which order to look for the active gateway host."""

from vswitchctl.diagnostics.tracing.feature_hooks import TraceHooks
from vswitchctl.features.lan.failover_order import lan_gateways

HOOKS = TraceHooks(gateway_orders=lambda topology, links: lan_gateways(topology, links).orders)
