"""The types of the key `dhcp.records`, which holds a network's own DNS records."""

from contextlib import suppress
from ipaddress import ip_address
from typing import Annotated, Final

from pydantic import AfterValidator, Field, StringConstraints, ValidationInfo

from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.spellings import NOTHING_AS_EMPTY, ONE_OR_MANY, address, unique_keys
from vswitchctl.model.state.dns_rules import is_host_name

MAX_RECORDS: Final = 1000
"""The maximum number of names in the records of one network."""

MAX_TARGETS: Final = 16
"""The maximum number of addresses and endpoints that one name may list."""


def is_address(text: str) -> bool:
    with suppress(ValueError):
        return bool(ip_address(text))
    return False


def _parse_name(value: str) -> str:
    """Return a name in lower case and without a final dot. It has no character that dnsmasq interprets."""
    text = value.strip().lower()
    if text == "*":
        return text
    if not text.isascii():
        raise InvalidValue("a DNS name must be ASCII", "write an international name in its form with 'xn--'")
    name = text.removeprefix("*.")
    if is_address(name):
        raise InvalidValue("this is an IP address", "write the name first, as in 'api: 10.1.0.11'")
    if "*" in name or name.startswith("."):
        raise InvalidValue("a wildcard must be the whole first label", 'write it as "*.apps"')
    if not is_host_name(name.removesuffix(".")):
        raise InvalidValue(
            "not a DNS name", "write labels of up to 63 letters, digits and hyphens with dots between them"
        )
    if name.endswith(".") and name.count(".") == 1:
        raise InvalidValue(
            "a record cannot be a top-level domain", "remove the dot for a name in the network"
        )
    return text.removesuffix(".")


def _parse_target(value: str, info: ValidationInfo) -> str:
    text = value.strip()
    before_slash, slash, _ = text.partition("/")
    if slash and is_address(before_slash):
        raise InvalidValue("an address in a record has no prefix length", f"write {before_slash}")
    return address(text, info) if is_address(text) else text


def _require_target(targets: tuple[str, ...]) -> tuple[str, ...]:
    if not targets:
        raise InvalidValue(
            "the record leads nowhere", "write an address or an endpoint, or remove the record"
        )
    return targets


UNIQUE_NAMES: Final = unique_keys(_parse_name, "has several records", "list all its targets in one of them")
RecordName = Annotated[str, AfterValidator(_parse_name)]
RecordTargets = Annotated[
    tuple[
        Annotated[str, StringConstraints(min_length=1, max_length=512), AfterValidator(_parse_target)], ...
    ],
    Field(max_length=MAX_TARGETS),
    ONE_OR_MANY,
    NOTHING_AS_EMPTY,
    AfterValidator(_require_target),
]
