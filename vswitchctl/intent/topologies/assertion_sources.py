"""Store the 'file:line' of each assertion in the column `source` of the table Expect.

Assertions are in the column `extra_keys`, so they have no rows that could hold their own lines.
"""

import json
from collections.abc import Mapping
from contextlib import suppress

from vswitchctl.model.document.topology import Expect, list_assertions


def pack_assertion_sources(expect: Expect, sources: Mapping[str, str]) -> str:
    """Return a JSON object with all lines. Without assertions, return the plain line of the section."""
    lines: dict[str, str] = {}
    for assertion in list_assertions(expect):
        line = sources.get(assertion.entity)
        if line:
            lines[assertion.entity] = line
    section_line = sources.get("expect", "")
    if not lines:
        return section_line
    return json.dumps({"expect": section_line, **lines}, separators=(",", ":"))


def unpack_assertion_sources(text: str) -> dict[str, str]:
    lines = {"expect": text}
    with suppress(ValueError):  # The text is a plain line.
        packed = json.loads(text)
        if isinstance(packed, dict):
            lines = packed
    return {entity: line for entity, line in lines.items() if line and isinstance(line, str)}
