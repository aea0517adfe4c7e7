"""Multiply every timeout by VSWITCHCTL_TIME_SCALE, for very slow hosts such as emulated VMs.

The environment variable is read once at import time, because many timeouts are module-level constants. A
non-numeric value is ignored here. It is reported later, when `Settings` is loaded.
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
