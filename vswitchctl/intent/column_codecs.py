"""Convert the values of keys to the values of database columns, and back."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel

from vswitchctl.model.document.qos import BothWays
from vswitchctl.model.topology import (
    LEARN_LIMIT,
    SEPARATE,
)


@dataclass(frozen=True, slots=True)
class Codec:
    """Converts an attribute of the model to a column's value and back."""

    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]
    nested_keys: tuple[str, ...] = ()
    """The keys of a nested model that the column can hold. Any other key of that model is an extra key."""


def _map_of(**defaults: Any) -> Codec:
    """Return a codec that stores these keys of a nested model in a map, unless they have their defaults."""

    def encode(model: BaseModel) -> Any:
        values = vars(model)
        return {key: values[key] for key, default in defaults.items() if values[key] != default}

    return Codec(encode, dict, tuple(defaults))


PLAIN = Codec(lambda value: value, lambda column: column)
OPTIONAL = Codec(lambda value: [] if value is None else [value], lambda column: column[0] if column else None)
LIST = Codec(
    lambda value: dict(enumerate(value)), lambda column: tuple(column[index] for index in sorted(column))
)
"""OVSDB has sets but no lists (RFC 7047 section 3.1), so a list is a map from the index."""
CHOSEN = Codec(lambda value: LIST.encode(value or ()), lambda column: LIST.decode(column) or None)
"""Addresses that were chosen; None where all are declared, as in rows from before schema 1.22."""
MAP = Codec(dict, dict)
TEXT = Codec(str, lambda column: column)
TEXTS = Codec(lambda value: dict(enumerate(map(str, value))), LIST.decode)
"""A number or a text, which the model tells apart."""
PEER = _map_of(cidr=None, network=None, group=None, interface=None, portgroup=None)
OPTIONAL_TEXT = Codec(
    lambda value: [] if value is None else [str(value)], lambda column: column[0] if column else None
)
STORM = _map_of(broadcast=None, multicast=None, unknown_unicast=None)
RATE = Codec(
    lambda value: [] if value is None else [value.rate],
    lambda column: {"rate": column[0]} if column else None,
    nested_keys=("rate",),
)


def unless(default: Any) -> Codec:
    """An optional column, empty for the default: so it is in rows written before the column existed."""
    return Codec(
        lambda value: [] if value == default else [value], lambda column: column[0] if column else default
    )


DEVICES = Codec(
    lambda value: value if isinstance(value, str) else " ".join(value),
    lambda column: tuple(column.split()) if " " in column else column,
)
"""One device, as in rows of older versions, or several: a device's name has no space."""
OPTIONAL_DEVICES = Codec(
    lambda value: [] if value is None else [DEVICES.encode(value)],
    lambda column: DEVICES.decode(column[0]) if column else None,
)
BOND = _map_of(mode="active-backup", lacp=None)
DHCP = Codec(
    lambda value: [] if value is None else [value.model_dump_json(exclude_defaults=True)],
    lambda column: json.loads(column[0]) if column else None,
)
"""The keys of `dhcp` that differ from their defaults, as JSON."""

UNLESS_FALSE = unless(True)
UNLESS_TRUE = unless(False)
LEARNED = unless(LEARN_LIMIT)
UPLINK_LAN = Codec(lambda value: [value or ""], lambda column: (column[0] or None) if column else SEPARATE)
"""Absent in rows from before schema 1.21, when no uplinks shared a LAN."""


def _ways(value: BothWays | None) -> Any:
    """'100mbit', or 'in=10mbit out=20mbit' where directions differ: rows of older versions are texts, too."""
    if value is None:
        return []
    given = {key: one for key, one in value if one is not None}
    same = len(given) == 2 and len(set(given.values())) == 1
    return [str(given["in"]) if same else " ".join(f"{key}={one}" for key, one in given.items())]


def _from_ways(column: Any) -> Any:
    if not column or "=" not in column[0]:
        return column[0] if column else None
    return dict(re.findall(r"(in|out)=(.+?)(?= out=|$)", column[0]))


BOTH_WAYS = Codec(_ways, _from_ways)
