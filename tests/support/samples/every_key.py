"""Topology files that use every key, and each way to leave one part of them out."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

TEXTS = Path(__file__).with_suffix(".yaml").read_text().split("---\n")


def without_one_part(value: Any) -> Iterator[Any]:
    """Yield a copy of plain data for each key and each item, at any depth, that lacks it."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield {other: kept for other, kept in value.items() if other != key}
            yield from ({**value, key: smaller} for smaller in without_one_part(inner))
    elif isinstance(value, list):
        for index, inner in enumerate(value):
            yield value[:index] + value[index + 1 :]
            yield from ([*value[:index], smaller, *value[index + 1 :]] for smaller in without_one_part(inner))
