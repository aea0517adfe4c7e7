"""Parse the daemon's replies without pydantic, because importing pydantic slows the CLI's start."""

import json
from collections.abc import Set
from typing import Any, Final

PLAN_FIELDS: Final = frozenset({
    "topology", "generation", "changes", "flows", "warning_details", "foreign", "addresses", "findings",
    "rule_hits", "absent_hosts", "accepted_warnings", "finding_details",
})  # fmt: skip
"""The JSON fields that `vswitchctl apply` requires in the daemon's reply to a plan request."""

OPERATION_FIELDS: Final = frozenset(
    {"id", "topology", "kind", "generation", "state", "step", "done", "total", "errors", "seconds", "hosts"}
)
"""The JSON fields that the `apply` command needs in a progress report from the daemon."""


class JsonObject(dict[str, Any]):
    """A dictionary whose keys can be read as attributes, as a light substitute for a pydantic model."""

    def __getattr__(self, name: str) -> Any:
        try:
            return self[name]
        except KeyError:
            raise AttributeError(name) from None


def read_object(content: bytes | str, required_fields: Set[str]) -> JsonObject | None:
    """Parse a JSON reply without pydantic. Return None if the reply is invalid or incomplete.

    Older daemons omit some fields. The caller should parse their replies with pydantic, which fills in
    defaults.
    """
    try:
        reply = json.loads(content, object_hook=JsonObject)
    except ValueError:
        return None
    return reply if isinstance(reply, JsonObject) and reply.keys() >= required_fields else None
