"""Store the port numbers of bridges with a controller in the column `extra_keys` of the topology's row.

Only a topology with the key `controller` has them, so every release that can read the topology knows them.
"""

import json
from functools import cache
from typing import Final

from pydantic import PositiveInt, TypeAdapter

from vswitchctl.model.state.intent import PortNumbers

PORT_NUMBERS: Final = "port_numbers"


def with_port_numbers(extra_keys: str, numbers: PortNumbers) -> str:
    if not numbers:
        return extra_keys
    values = json.loads(extra_keys or "{}")
    values[PORT_NUMBERS] = numbers
    return json.dumps(values, ensure_ascii=False, separators=(",", ":"))


def read_port_numbers(extra_keys: str) -> PortNumbers:
    """Return the stored numbers. If another client has damaged them, the bridges count as new."""
    if PORT_NUMBERS not in extra_keys:
        return {}
    try:
        return _validator().validate_python(json.loads(extra_keys)[PORT_NUMBERS])
    except ValueError, LookupError, TypeError:
        return {}


@cache
def _validator() -> TypeAdapter[dict[str, dict[str, int]]]:
    return TypeAdapter(dict[str, dict[str, PositiveInt]])
