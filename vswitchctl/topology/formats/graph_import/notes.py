"""Collects notes for the user about what an import ignored, added or changed."""

from collections import Counter
from typing import Final

from vswitchctl.topology.formats.foreign_attributes import (
    DRAWING,
    EMULATE_HINT,
    asks_for_emulation,
    asks_for_protection,
    is_program_attribute,
)
from vswitchctl.topology.loading.marked_data import shown

_MAX_LISTED_ATTRIBUTES: Final = 8
"""The maximum number of ignored attributes that the import summary lists by name."""


class Notes:
    """Collects the messages for an import summary, and merges repeated messages into one line."""

    def __init__(self) -> None:
        self._note_counts: Counter[tuple[str, str]] = Counter()
        self._attributes: dict[str, None] = {}

    def add(self, singular: str, plural: str, count: int = 1) -> None:
        """Add a message to the import summary, or increase the count of an existing message.

        The placeholder '{count}' in the plural form of the message is replaced with the total.
        """
        if count:
            self._note_counts[singular, plural] += count

    def attribute(self, key: str) -> None:
        """Record that the import ignored an attribute.

        Drawing attributes, such as colours, are not recorded.
        """
        if key not in DRAWING and not is_program_attribute(key):
            self._attributes[key] = None

    def lines(self) -> tuple[str, ...]:
        lines = [
            singular if count == 1 else plural.format(count=f"{count:,}")
            for (singular, plural), count in self._note_counts.items()
        ]
        if self._attributes:
            names_text = ", ".join(
                shown(key, quoted=False) for key in list(self._attributes)[:_MAX_LISTED_ATTRIBUTES]
            )
            unlisted_count = len(self._attributes) - _MAX_LISTED_ATTRIBUTES
            if unlisted_count > 0:
                names_text += f" and {unlisted_count} more"
            noun = "attribute" if len(self._attributes) == 1 else "attributes"
            hint = f"; {EMULATE_HINT}" if any(map(asks_for_emulation, self._attributes)) else ""
            lines.append(f"ignored {len(self._attributes)} {noun}: {names_text}{hint}")
        for key in filter(asks_for_protection, self._attributes):
            lines.append(
                f"the topology lacks the protection that the attribute {shown(key)} asks for. To keep it, "
                "give each node a 'kind', and put the keys of an interface into 'interfaces'"
            )
        return tuple(lines)
