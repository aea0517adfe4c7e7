"""Checks that a topology still fits the file size limits after its shorthand syntax is expanded."""

from typing import Any

from vswitchctl.topology.loading.marked_data import (
    MAX_BYTES,
    MAX_NODES,
    Place,
    describe_too_large,
    describe_too_many_values,
)
from vswitchctl.topology.short_forms.expansion import Expansion, Origin


def check_size(expansion: Expansion) -> None:
    """Report an error if a topology exceeds the file size limits after its shorthand is expanded."""
    if not expansion.origins or expansion.too_large:
        return
    values = characters = 0
    pending: list[Any] = [expansion.data]
    while pending and values <= MAX_NODES:
        value = pending.pop()
        values += 1
        if isinstance(value, str):
            characters += len(value)
        elif isinstance(value, dict):
            values += len(value)
            characters += sum(map(len, value))
            pending += value.values()
        elif isinstance(value, list):
            pending += value
    if values > MAX_NODES or characters > MAX_BYTES:
        message, remedy = describe_too_many_values() if values > MAX_NODES else describe_too_large(characters)
        origin = Origin((), Place(expansion.data.place.file))
        expansion.report(
            origin,
            (
                f"{message}. The size includes the nodes and links that vswitchctl generates from keys such "
                "as 'hosts' and 'bridge'"
            ),
            remedy,
        )
        expansion.too_large = True
