"""Limits how much a small file can grow when its aliases or default attributes are expanded."""

import json
from collections.abc import Mapping
from typing import Any

from vswitchctl.topology.loading.marked_data import MAX_BYTES, MAX_NODES

MAX_REPEATED_BYTES = MAX_BYTES
"""The maximum number of bytes that expanding YAML aliases or default attributes may add.

The limit equals the maximum size of a topology file.
"""

MAX_REPEATED_VALUES = 100_000
"""The maximum number of values that expanding YAML aliases or graph defaults may produce.

Larger files get an extra allowance. A YAML file gets one more value per character. A graph gets
VALUES_PER_ELEMENT more values per node or edge.
"""

VALUES_PER_ELEMENT = 50


def text_bytes(text: str) -> int:
    """Return the size in bytes of a string when it is encoded as JSON for an API reply.

    An escaped control character needs up to six bytes.
    """
    return len(json.dumps(text, ensure_ascii=False).encode(errors="replace")) - len('""')


def defaults_error(*uses: tuple[Mapping[str, Any], int]) -> tuple[str, str] | None:
    """Check whether copying default attributes to all nodes and edges would exceed a size limit.

    Return an error message and a suggested fix, or None if the copies fit. Each argument is a pair (default
    attributes, number of copies).
    """
    values = size = 0
    for defaults, receivers in uses:
        for key, value in defaults.items():
            text = value if isinstance(value, str) else json.dumps(value, default=str)
            # Count commas, colons and brackets to estimate how many values a JSON attribute holds.
            values += receivers * (1 + sum(map(text.count, ",:[")))
            size += receivers * (text_bytes(key) + text_bytes(text))
    remedy = (
        "remove the default attribute values, and set the attributes only on the nodes and edges that need "
        "them"
    )
    if size > MAX_REPEATED_BYTES:
        return (
            (
                "the file's default attributes are copied to every node or edge, and the copies exceed "
                f"the limit of {MAX_REPEATED_BYTES // 2**20} MiB of text"
            ),
            remedy,
        )
    limit = min(MAX_NODES, MAX_REPEATED_VALUES + VALUES_PER_ELEMENT * sum(count for _, count in uses))
    if values > limit:
        return (
            (
                "the file's default attributes are copied to every node or edge, and the copies "
                f"contain too many values. The limit for a file of this size is {limit:,} values"
            ),
            remedy,
        )
    return None
