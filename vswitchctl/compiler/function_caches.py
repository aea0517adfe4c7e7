"""Empty the `lru_cache` of each function from time to time, so that the daemon forgets deleted entities.

These caches are large enough for the largest site, and their keys contain names, addresses and port numbers.
On a small site, they would keep filling with dead entries for years.
"""

from __future__ import annotations

import sys
from functools import lru_cache
from typing import Final

COMPILATIONS_PER_CLEARING: Final = 1000
"""The next compilation is slower after a clearing, because it has to fill the caches again."""

_PACKAGES: Final = ("vswitchctl.", "openflow_apps.")
_CACHED_FUNCTION: Final = type(lru_cache(abs))


def clear_function_caches() -> None:
    """Empty the caches of limited size. An unlimited cache holds constants, whose identity may matter."""
    for name, module in sys.modules.copy().items():
        if name.startswith(_PACKAGES):
            for value in vars(module).copy().values():
                if type(value) is _CACHED_FUNCTION and value.cache_parameters()["maxsize"] is not None:
                    value.cache_clear()
