"""Record the source MAC addresses of frames that port security drops.

`duplicate_macs.py` uses the records to find duplicates of declared MAC addresses.
"""

from vswitchctl.pipeline.actions import Action, copy_spec, learn, load_spec
from vswitchctl.pipeline.encode import Var
from vswitchctl.pipeline.fields import ETH_SRC, IN_PORT
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import REFUSED_MACS

# How many seconds a bridge remembers a blocked MAC address, and how many addresses it can remember.
REFUSED_MAC_TIMEOUT = 300
MAX_REFUSED_MACS = 256


def record_refused_mac() -> Action:
    """Return the learn action that records the source MAC address and ingress port of a dropped frame."""
    return learn(
        REFUSED_MACS,
        priority=0,
        hard_timeout=REFUSED_MAC_TIMEOUT,
        cookie=Var("learned"),
        limit=MAX_REFUSED_MACS,
        specs=[copy_spec(NETWORK, NETWORK), copy_spec(ETH_SRC, ETH_SRC), load_spec(IN_PORT, OUT_PORT)],
    )
