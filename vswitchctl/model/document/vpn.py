"""The models of a tenant's VPN hub, and of the public keys of WireGuard."""

import re
from contextlib import suppress
from ipaddress import ip_address
from typing import Annotated, Final

from pydantic import AfterValidator, WithJsonSchema

from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.value_types import ClosedModel, Name, UdpPort

DEVICE: Final = "eth0"
"""The name of a client's only interface."""

DEFAULT_PORT: Final = 51820
"""WireGuard has no registered port, but its examples and firewall guides use this one."""

KEY_PATTERN: Final = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")
"""Matches 32 bytes in canonical Base64 (RFC 4648 section 3.5), so that each key has only one spelling."""

_DNS_NAME: Final = re.compile(r"([A-Za-z0-9-]{1,63}\.){0,20}[A-Za-z][A-Za-z0-9-]{0,62}")


def _check_public_key(text: str) -> str:
    if not KEY_PATTERN.fullmatch(text):
        raise InvalidValue("not a public key of WireGuard", "write the 44 characters that 'wg pubkey' prints")
    return text


def _check_hub_address(text: str) -> str:
    if _DNS_NAME.fullmatch(text):
        return text
    with suppress(ValueError):
        if "%" not in text:  # The zone of an IPv6 address can be any text, and means nothing to a client.
            return str(ip_address(text))
    raise InvalidValue(
        "not an IP address or a DNS name", "write an address without a port, such as vpn.example.org"
    )


PublicKey = Annotated[
    str,
    AfterValidator(_check_public_key),
    WithJsonSchema({"type": "string", "pattern": f"^{KEY_PATTERN.pattern}$"}),
]
HubAddress = Annotated[str, AfterValidator(_check_hub_address)]


class Vpn(ClosedModel):
    """The place at which the `wireguard` nodes of a tenant connect, which is called its hub."""

    address: HubAddress | None = key(
        None,
        examples=["vpn.example.org"],
        description=(
            "The IP address or DNS name that the clients' configurations get. Default: the host's address "
            "on its default route."
        ),
    )
    port: UdpPort = key(
        DEFAULT_PORT, description="The UDP port, which no other hub of the host may use. Default: 51820."
    )
    host: Name | None = key(
        None, description="The host of the hub and of all its clients. Default: the host of their bridge."
    )
