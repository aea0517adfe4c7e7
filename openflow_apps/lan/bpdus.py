"""Record the ports that receive spanning tree BPDUs, using learned flows.

BPDUs from uplinks are forwarded, so that physical switches can detect loops. Port security drops BPDUs from
endpoints, which could trigger BPDU guard on a physical switch.
"""

from typing import Final

from vswitchctl.pipeline.actions import Action, copy_spec, learn
from vswitchctl.pipeline.encode import Var
from vswitchctl.pipeline.fields import IN_PORT
from vswitchctl.pipeline.registers import OUT_PORT
from vswitchctl.pipeline.tables import BPDUS

BRIDGE_GROUP: Final = 0x0180C2000000
"""The destination MAC address of BPDUs (IEEE 802.1Q table 8-1)."""

BPDU_TIMEOUT: Final = 60
"""The number of seconds for which a port stays recorded after its last BPDU.

The value is thirty times the hello time of IEEE 802.1D.
"""

MAX_RECORDED_PORTS: Final = 256
"""The maximum number of ports for which a bridge records BPDUs."""


def record_bpdu() -> Action:
    """Return the learn action that records the ingress port of a BPDU."""
    return learn(
        BPDUS,
        priority=0,
        hard_timeout=BPDU_TIMEOUT,
        cookie=Var("learned"),
        limit=MAX_RECORDED_PORTS,
        specs=[copy_spec(IN_PORT, OUT_PORT)],
    )
