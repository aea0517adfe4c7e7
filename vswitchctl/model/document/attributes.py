"""The user's own attributes of a node or a link, which are stored but have no effect."""

import json
import re
from collections.abc import Mapping
from typing import Annotated, Any, Final

from pydantic import AfterValidator

from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.value_types import Entity

ATTRIBUTES: Final = "attributes"
MAX_BYTES: Final = 1000

_NOT_IN_XML: Final = r"\\[bfr]|\\u00[01]|[\x7f-\x9f\ufffe\uffff]"
"""Matches the control characters in JSON text, except tabs and line feeds. GraphML cannot hold them."""


def check_attributes(attributes: Mapping[str, Any]) -> dict[str, Any]:
    """Return the attributes as they are after being stored. Raises InvalidValue."""
    try:
        text = json.dumps(attributes, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        size = len(text.encode())
    except (TypeError, ValueError) as error:
        raise InvalidValue(
            "an attribute has a value that JSON cannot hold", "use text, finite numbers, lists and mappings"
        ) from error
    if size > MAX_BYTES:
        raise InvalidValue(
            f"the attributes have {size:,} bytes as JSON, but the limit is {MAX_BYTES:,}", "remove some"
        )
    if re.search(_NOT_IN_XML, text.replace("\\\\", "")):
        raise InvalidValue("an attribute contains a control character", "remove the character")
    stored: dict[str, Any] = json.loads(text)
    return stored


class GraphElement(Entity):
    """The base class of nodes and links."""

    attributes: Annotated[dict[str, Any], AfterValidator(check_attributes)] = key(
        default_factory=dict,
        since="0.15.0",
        examples=[{"km": 120}],
        description=f"Your own data, of up to {MAX_BYTES:,} bytes as JSON. Default: none.",
    )
