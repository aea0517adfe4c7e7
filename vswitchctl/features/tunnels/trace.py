"""Describe the tunnels that a traced packet crosses, and the drop of forged tunnel packets."""

from __future__ import annotations

from vswitchctl.diagnostics.tracing.decision import Decision, Drop
from vswitchctl.diagnostics.tracing.feature_hooks import (
    TraceHooks,
)
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.model.state.resources import PortKey
from vswitchctl.model.views.trace import Stage
from vswitchctl.pipeline.tables import (
    OUTPUT,
)
from vswitchctl.pipeline.trace_text import Output
from vswitchctl.topology.queries.encryption import is_inner_address

_ENCAPSULATIONS = {"vxlan": "VXLAN", "geneve": "Geneve"}


def _describe_crossing(context: Context, output: Output, far_bridge: str) -> Stage | None:
    names, port = context.hosts.names, (output.bridge, output.port)
    if port not in names.tunnels:
        return None
    near, far = context.place(output.bridge), context.place(far_bridge)
    spec = names.ports[PortKey(output.bridge, names.port_names[port])]
    text = f"{_ENCAPSULATIONS.get(spec.type, spec.type)} tunnel with VNI {output.vni} from {near} to {far}"
    if spec.tunnel is not None and is_inner_address(spec.tunnel.remote):
        text += ", encrypted with WireGuard"
    return context.stage("tunnel", output.bridge, text, vni=output.vni, to_host=context.host(far_bridge))


def _explain_forged_packet(drop: Drop) -> Decision | None:
    if "dl_dst=" not in drop.step.match:
        return None
    return drop.with_reason(
        "the packet is addressed to the MAC address and UDP port of this host's tunnel endpoint. "
        "Such packets are dropped to prevent forged tunnel traffic"
    )


HOOKS = TraceHooks(drops={OUTPUT.id: _explain_forged_packet}, describe_crossing=_describe_crossing)
