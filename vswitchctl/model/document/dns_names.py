"""Parse the DNS names and wildcards that an ACL rule can have as its peer."""

from contextlib import suppress
from ipaddress import ip_network
from typing import Annotated, Any

from pydantic import BeforeValidator

from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.state.dns_rules import is_host_name


def parse_dns_name(value: Any) -> str:
    """Return a name or a wildcard in lower case and without a final dot, or raise ValueError."""
    if not isinstance(value, str):
        raise InvalidValue("not a DNS name", "write a name such as updates.example.org")
    text = value.strip().lower().removesuffix(".")
    if _is_address(text):
        raise InvalidValue(
            "this is an IP address or a subnet", f"write it in a rule of its own as 'to: {text}'"
        )
    if "/" in text or ":" in text:
        raise InvalidValue(
            "a DNS name has no scheme, port or path",
            "write only the name, such as updates.example.org, and put the port into 'ports'",
        )
    if not text.isascii():
        raise InvalidValue("a DNS name must be ASCII", "write an international name in its form with 'xn--'")
    name = text.removeprefix("*.")
    if "*" in name or text.startswith("."):
        raise InvalidValue("a wildcard must be the whole first label", 'write it as "*.example.org"')
    if not is_host_name(name):
        raise InvalidValue(
            "not a DNS name",
            "write labels of up to 63 letters, digits and hyphens with dots between them, "
            "and write several names as a list",
        )
    if "." not in text:
        raise InvalidValue(
            "the DNS service forwards only names with a dot",
            f"write the whole name, as in {text}.example.org",
        )
    return text


def _is_address(text: str) -> bool:
    with suppress(ValueError):
        return bool(ip_network(text, strict=False))
    return False


DnsName = Annotated[str, BeforeValidator(parse_dns_name)]
