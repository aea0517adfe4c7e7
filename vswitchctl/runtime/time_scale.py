"""Multiply every timeout by VSWITCHCTL_TIME_SCALE, for very slow hosts such as emulated VMs.

The environment variable is read once at import time, because many timeouts are module-level constants. A
non-numeric value is ignored here. It is reported later, when `Settings` is loaded.
"""

import math
import os
from typing import Final


def read_time_scale(text: str) -> float | None:
    """Return the factor that a value of the setting stands for, or None if the value is invalid."""
    try:
        scale = float(text or 1)
    except ValueError:
        return None
    return scale if scale > 0 and math.isfinite(scale) else None


TIME_SCALE: Final = read_time_scale(os.environ.get("VSWITCHCTL_TIME_SCALE", "")) or 1.0


def scaled(seconds: float) -> float:
    """Return a timeout in seconds, multiplied by TIME_SCALE."""
    return seconds * TIME_SCALE
