"""Spanning tree BPDUs: the switch notes the ports that they come in by, and tells the daemon nothing.

Table bpdus, which no frame comes to. An uplink's BPDUs go on as any frame of its network, so that physical
switches see a loop through this host. Those of endpoints with port security are dropped: with BPDU guard, a
physical switch would shut down the port of this host.
"""

from __future__ import annotations

from typing import Final

from vswitchctl.pipeline.actions import Action, copy_spec, learn
from vswitchctl.pipeline.encode import Var
from vswitchctl.pipeline.fields import IN_PORT
from vswitchctl.pipeline.registers import OUT_PORT
from vswitchctl.pipeline.tables import BPDUS

BRIDGE_GROUP: Final = 0x0180C2000000
"""The destination of BPDUs: IEEE 802.1Q table 8-1."""

BPDU_SECONDS: Final = 60
"""Until a port without one counts as silent: thirty times the hello time of IEEE 802.1D."""

MOST: Final = 256
"""Maximum number of noted ports of a bridge."""


def note_bpdu() -> Action:
    """Note the ingress port. learned: the cookie of what is noted."""
    return learn(
        BPDUS,
        priority=0,
        hard_timeout=BPDU_SECONDS,
        cookie=Var("learned"),
        limit=MOST,
        specs=[copy_spec(IN_PORT, OUT_PORT)],
    )
