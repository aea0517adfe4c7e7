"""Multiply every timeout by VSWITCHCTL_TIME_SCALE, for very slow hosts such as emulated VMs.

Many modules define timeouts as constants, so the variable is read once, before the settings are loaded.
`Settings.time_scale` has the same value, and refuses a value that is not a number.
"""

from __future__ import annotations

import math
import os
from typing import Final


def _read(text: str) -> float:
    try:
        scale = float(text or 1)
    except ValueError:
        return 1.0
    return scale if scale > 0 and math.isfinite(scale) else 1.0


TIME_SCALE: Final = _read(os.environ.get("VSWITCHCTL_TIME_SCALE", ""))


def scaled(seconds: float) -> float:
    """Return a timeout in seconds, multiplied by TIME_SCALE."""
    return seconds * TIME_SCALE
