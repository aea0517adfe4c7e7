"""Explain in a trace why a forged tunnel packet is dropped."""

from vswitchctl.diagnostics.tracing.decision import Decision, Drop
from vswitchctl.diagnostics.tracing.feature_hooks import (
    TraceHooks,
)
from vswitchctl.pipeline.tables import (
    OUTPUT,
)


def _explain_forged_packet(drop: Drop) -> Decision | None:
    if "dl_dst=" not in drop.step.match:
        return None
    return drop.with_reason(
        "the packet is addressed to the MAC address and UDP port of this host's tunnel endpoint. "
        "Such packets are dropped to prevent forged tunnel traffic"
    )


HOOKS = TraceHooks(drops={OUTPUT.id: _explain_forged_packet})
