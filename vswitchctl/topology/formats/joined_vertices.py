"""Mark the vertices of joined VMs in a graph, so that applying the graph does not declare these VMs."""

import json
import zlib
from collections.abc import Mapping
from typing import Any, Final

JOINED: Final = "joined"
"""The attribute of such a vertex. Its value is a checksum, which reveals an edit of the vertex."""

MIGRATED_TO: Final = "migrated_to"
"""The attribute of an edge that names the present bridge of a declared endpoint that has migrated."""


def checksum(node: Mapping[str, Any]) -> str:
    """Return the value of `JOINED` for the keys of a node. The prefix keeps it a string."""
    text = json.dumps(node, sort_keys=True, default=str)
    return f"vm-{zlib.crc32(text.encode()):08x}"
