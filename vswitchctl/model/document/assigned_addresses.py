"""The types of a network's key `addresses`, which assigns addresses to joined VMs by their names."""

import re
from typing import Annotated, Final

from pydantic import AfterValidator, Field, ValidationInfo

from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.spellings import (
    NOTHING_AS_EMPTY,
    ONE_OR_MANY,
    address,
    interface_address,
    is_auto,
    unique_keys,
)
from vswitchctl.model.document.value_types import DomainName

MAX_ENTRIES: Final = 5000
"""The maximum number of entries in the key `addresses` of one network."""

MAX_ADDRESSES_PER_NIC: Final = 16

_WITH_MAC: Final = re.compile(r"(.+):((?:[0-9A-Fa-f]{2}:){5}[0-9A-Fa-f]{2})")


def split_entry(entry: str) -> tuple[str, str]:
    """Split 'DOMAIN' or 'DOMAIN:MAC' into the name of the VM and the MAC address, which may be empty."""
    match = _WITH_MAC.fullmatch(entry)
    return (match[1], match[2]) if match else (entry, "")


def normalise_entry(entry: str) -> str:
    name, mac = split_entry(entry)
    return f"{name}:{mac.lower()}" if mac else entry


def _parse_address(value: str, info: ValidationInfo) -> str:
    """Accept an address with or without its prefix length, because commands print both forms."""
    if is_auto(value):
        raise InvalidValue("not an IP address", "leave it out, because the other addresses are automatic")
    return interface_address(value, info) if "/" in value else address(value, info)


def _require_address(addresses: tuple[str, ...]) -> tuple[str, ...]:
    if not addresses:
        raise InvalidValue(
            "the VM has no address here", "write one, or remove the VM for an automatic address"
        )
    return addresses


EntryName = Annotated[DomainName, AfterValidator(normalise_entry)]
UNIQUE_ENTRIES: Final = unique_keys(normalise_entry, "is listed twice", "remove one of the two")
AssignedAddresses = Annotated[
    tuple[Annotated[str, AfterValidator(_parse_address)], ...],
    Field(max_length=MAX_ADDRESSES_PER_NIC),
    ONE_OR_MANY,
    NOTHING_AS_EMPTY,
    AfterValidator(_require_address),
]
