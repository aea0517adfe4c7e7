"""Read replies without pydantic, for the commands that would spend most of their time importing it."""

from __future__ import annotations

import json
from collections.abc import Set
from typing import Any, Final

PLAN_FIELDS: Final = frozenset(
    {"topology", "generation", "changes", "flows", "warnings", "foreign", "addresses", "findings"}
)
"""The fields of `PlanView` that an apply requires."""

OPERATION_FIELDS: Final = frozenset(
    {"id", "topology", "kind", "generation", "state", "step", "done", "total", "errors", "seconds", "hosts"}
)
"""The fields of `OperationView` that an apply requires."""


class JsonObject(dict[str, Any]):
    """A JSON object that replaces a pydantic model. It has the model's fields, but none of its methods."""

    def __getattr__(self, name: str) -> Any:
        try:
            return self[name]
        except KeyError:
            raise AttributeError(name) from None


def read_object(content: bytes | str, required_fields: Set[str]) -> JsonObject | None:
    """Return the JSON object in a reply, or None if the caller must parse the reply with pydantic.

    For example, an older daemon omits some fields, and only the pydantic model knows their defaults.
    """
    try:
        reply = json.loads(content, object_hook=JsonObject)
    except ValueError:
        return None
    return reply if isinstance(reply, JsonObject) and reply.keys() >= required_fields else None
