"""Warn about a datapath ID such as "10", which is decimal here but hexadecimal in Mininet."""

import re
from collections.abc import Mapping
from typing import Any

from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.datapath_ids import is_hexadecimal
from vswitchctl.topology.document import Finding
from vswitchctl.topology.loading.marked_data import Place, path_text, place_of


def ambiguous_dpid_warnings(data: Mapping[str, Any], file: Place) -> list[Finding]:
    """Return a warning for each such ID in a topology document, which may be malformed."""
    nodes = data.get("nodes")
    if not isinstance(nodes, Mapping):
        return []
    warnings = []
    for name, node in nodes.items():
        text = node.get("dpid") if isinstance(node, Mapping) else None
        if not isinstance(text, str) or not _is_ambiguous(text.strip()):
            continue
        number = int(text)
        path = ("nodes", name, "dpid")
        place = place_of(data, path, file)
        message = f"the datapath ID is read as the decimal number {number}, although it is a string"
        remedy = f'write {number} without quotes, or "0x{number}" if you mean a hexadecimal number'
        warnings.append(
            Finding(
                "warning",
                place.file,
                place.line,
                path_text(path),
                message,
                remedy,
                concerning("decimal-dpid"),
            )
        )
    return warnings


def _is_ambiguous(text: str) -> bool:
    if not re.fullmatch("[0-9]{1,16}", text) or is_hexadecimal(text):
        return False
    return int(text) != int(text, 16)
