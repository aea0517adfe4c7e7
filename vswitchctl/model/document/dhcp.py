"""The models of a network's `dhcp` key, which configures DHCP, DNS and router advertisements."""

import re
from typing import Annotated, Any, Final, Literal

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    StrictBool,
    StringConstraints,
    ValidationInfo,
)

from vswitchctl.model.document import patterns
from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.dns_records import (
    MAX_RECORDS,
    UNIQUE_NAMES,
    RecordName,
    RecordTargets,
)
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.lease_time import LeaseTime
from vswitchctl.model.document.spellings import ANY_CASE, ONE_OR_MANY, address, route_target, whole
from vswitchctl.model.document.value_types import ClosedModel

MAX_OPTIONS: Final = 64
"""The maximum number of custom DHCP options for a network or an interface."""

OF_ADDRESSES: Final = frozenset((*range(3, 12), 41, 42, 44, 45, 48, 49, 65, *range(69, 77)))
"""The numbers of the DHCP options whose value is a list of IPv4 addresses (RFC 2132)."""

_IPV4: Final = r"[0-9]{1,3}(\.[0-9]{1,3}){3}"
_IPV4_LIST: Final = re.compile(rf"{_IPV4}( *, *{_IPV4})*")
_LABEL: Final = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"
_DOMAIN: Final = rf"{_LABEL}(\.{_LABEL})*"
_PLAIN_TEXT: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9 .,:;/@_=+%~?&()\[\]-]*")
"""Matches text that is safe in a dnsmasq configuration file: no quotes, '#' or line breaks."""


def _require_ipv4(value: str) -> str:
    if ":" in value:
        raise InvalidValue("this key accepts only IPv4", "write an IPv4 address, e.g. 10.1.0.9")
    return value


def _parse_resolver(value: str, info: ValidationInfo) -> str:
    if value == "host":
        return value
    try:
        return address(value, info)
    except InvalidValue as error:
        remedy = error.remedy or "write the server's IP address, or 'host' for the DNS servers of the host"
        raise InvalidValue(error.problem, remedy) from error


def _require_resolvers(value: Any) -> Any:
    """Refuse the key without a value, which may be a template's unset variable."""
    if value is None:
        raise InvalidValue("the value is empty", "list the DNS servers, write 'host', or write [] for none")
    return value


def _check_plain_text(value: str) -> str:
    text = value.strip()
    if not _PLAIN_TEXT.fullmatch(text):
        raise ValueError(
            "the value must begin with a letter or a digit, and may contain only letters, digits, "
            "spaces and the characters .,:;/@_=+%~?&()[]-"
        )
    return text


def _parse_domain(value: Any) -> Any:
    """Return a DNS domain in lower case and without the final dot of an absolute name (RFC 1034)."""
    if not isinstance(value, str):
        return value
    domain = value.strip().lower().removesuffix(".")
    if not re.fullmatch(_DOMAIN, domain):
        raise InvalidValue(
            "not a DNS domain", "write labels of up to 63 letters, digits and hyphens with dots between them"
        )
    return domain


def _parse_option_number(value: Any) -> str:
    text = str(whole(value))
    if not re.fullmatch("[0-9]{1,3}", text) or not 0 < int(text) < 255:
        raise ValueError("a DHCP option must be given as a number from 1 to 254 (RFC 2132)")
    return str(int(text))


def _check_address_options(options: dict[str, str]) -> dict[str, str]:
    """Reject host names in DHCP options that need IP addresses, because dnsmasq omits such options."""
    for number, value in options.items():
        if int(number) in OF_ADDRESSES and not _IPV4_LIST.fullmatch(value):
            raise ValueError(
                f"DHCP option {number} needs IPv4 addresses separated by commas, but the value is '{value}'"
            )
    return options


def expand_boolean(value: Any) -> Any:
    """Convert `true` to the default settings, and `false` to None."""
    if isinstance(value, bool):
        return {} if value else None
    return value


Ip = Annotated[str, AfterValidator(address)]
Ipv4 = Annotated[Ip, AfterValidator(_require_ipv4)]
Resolver = Annotated[str, AfterValidator(_parse_resolver)]
PlainText = Annotated[str, StringConstraints(max_length=255), AfterValidator(_check_plain_text)]
OptionNumber = Annotated[str, BeforeValidator(_parse_option_number)]
Options = Annotated[
    dict[OptionNumber, PlainText],
    AfterValidator(_check_address_options),
    Field(
        max_length=MAX_OPTIONS,
        description=(
            "Additional DHCPv4 options, as a mapping from the option number to the value, such as {66: "
            "10.1.0.9}. Default: none."
        ),
    ),
]
Domain = Annotated[str, StringConstraints(min_length=1, max_length=190), BeforeValidator(_parse_domain)]


class DhcpRoute(ClosedModel):
    """A static route that the DHCP server sends to clients (RFC 3442)."""

    to: Annotated[str, AfterValidator(route_target), AfterValidator(_require_ipv4)] = key(
        schema=patterns.ROUTE_TARGET,
        placeholder="10.2.0.0/24",
        examples=["10.9.0.0/16"],
        description="The IPv4 destination subnet of the route, such as 10.9.0.0/16.",
    )
    via: Ipv4 = key(
        schema=patterns.ADDRESS, placeholder="10.1.0.1", description="The IPv4 address of the next hop."
    )


class ClientDhcp(ClosedModel):
    """Additional DHCP settings for one interface or port group.

    These settings override the DHCP settings of the network.
    """

    boot_file: PlainText | None = key(
        None, description="The file name or URL that PXE clients boot from. Default: none."
    )
    boot_server: Ipv4 | None = key(
        None,
        schema=patterns.ADDRESS,
        description="The IPv4 address of the TFTP server that provides the boot file. Default: none.",
    )
    options: Options = key(default_factory=dict)
    lease_time: LeaseTime | None = key(
        None,
        since="0.4.0",
        schema=patterns.either({"type": "integer"}, {"type": "string"}),
        examples=["10m", 600],
        description=(
            "The duration of a DHCP lease, from 2 minutes to 365 days, such as 600 (seconds), 10m, 12h or "
            "7d. Default: the lease time of the network, or 1h."
        ),
    )
    default_route: StrictBool | None = key(
        None,
        since="0.4.0",
        description=(
            "If false, clients receive IPv4 routes to the subnets of the network's router instead of a "
            "default route. Only the network's setting also removes the IPv6 default route. Default: the "
            "setting of the network, or true."
        ),
    )


class Dhcp(ClientDhcp):
    """The DHCP and DNS service of a network.

    The service gives endpoints their IP addresses and default router, and resolves their names.
    """

    address: Ipv4 | None = key(
        None,
        schema=patterns.ADDRESS,
        description=(
            "The IPv4 address of the DHCP and DNS service. Use this key if the topology has no router "
            "for the network. It is then required on a physical LAN. Default: the highest usable address "
            "of the subnet that is not a gateway address."
        ),
    )
    gateway: Ipv4 | None = key(
        None,
        schema=patterns.ADDRESS,
        description=(
            "The IPv4 address of the default router that DHCP clients receive. Set this key if the router "
            "is outside the topology. Default: the 'gateway' of the network."
        ),
    )
    domain: Domain | None = key(
        None,
        schema={"type": "string", "pattern": rf"^{_DOMAIN}\.?$"},
        description=(
            "The DNS domain of the endpoints' names. Other names in this domain do not resolve. Default: "
            "NETWORK.internal."
        ),
    )
    search: Annotated[tuple[Domain, ...], ONE_OR_MANY] = key(
        (),
        since="0.10.0",
        schema=patterns.TEXT,
        examples=["corp.example", ["corp.example", "example.org"]],
        description=(
            "The domains in which clients look for a short name after the network's own domain. They are "
            "sent with both IP versions. Default: none."
        ),
    )
    records: Annotated[dict[RecordName, RecordTargets], Field(max_length=MAX_RECORDS), UNIQUE_NAMES] = key(
        default_factory=dict,
        since="0.11.0",
        schema=patterns.mapping_of(patterns.TEXT),
        examples=[{"api": "10.1.0.11", "*.apps": "web/web1"}],
        description=(
            "Further DNS names and wildcards, each with its addresses or endpoints. A name of one label, "
            "such as api or *.apps, is in the network's domain. Default: none."
        ),
    )
    resolvers: Annotated[tuple[Resolver, ...] | None, ONE_OR_MANY, BeforeValidator(_require_resolvers)] = key(
        None,
        exclude_if=lambda value: value is None,
        schema=patterns.either({"const": "host"}, patterns.ADDRESS),
        examples=["host", ["192.0.2.53"]],
        description=(
            "The IP addresses of the DNS servers that resolve names outside the network's domain. The "
            "value 'host' stands for the DNS servers of the host. An empty list disables DNS forwarding. "
            "Default: host if a gateway leads from the network out of the topology, and otherwise no "
            "forwarding. If an ACL or an assertion forbids the outside, this default does not apply, and "
            "such a network must choose."
        ),
    )
    forward: Annotated[Literal["all", "listed"], ANY_CASE] = key(
        "all",
        since="0.9.0",
        description=(
            "The names that the DNS service forwards to its resolvers. With 'listed', it refuses each name "
            "that no ACL rule of the network has as a 'dns' peer. Default: all."
        ),
    )
    ntp: Annotated[tuple[Ipv4, ...], ONE_OR_MANY] = key(
        (),
        schema=patterns.ADDRESS,
        examples=["192.0.2.123"],
        description="The IPv4 addresses of the NTP servers that DHCP clients receive. Default: none.",
    )
    routes: Annotated[tuple[DhcpRoute, ...], ONE_OR_MANY] = key(
        (), description="The static IPv4 routes that DHCP clients receive. Default: none."
    )


DhcpSwitch = Annotated[Dhcp | None, BeforeValidator(expand_boolean)]
"""The type of a network's `dhcp` key, which accepts true, false or a mapping of settings."""
