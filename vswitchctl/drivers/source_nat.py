"""Check whether the host's firewall translates the packets of a subnet."""

import re
from collections.abc import Iterator
from ipaddress import ip_network
from typing import Any, Final

from vswitchctl.drivers.firewall_chains import list_iptables_rules
from vswitchctl.drivers.through_host.table import list_ruleset
from vswitchctl.errors import ApplyError

_ANY_SOURCE: Final = "0.0.0.0/0"
_SOURCE_FIELD: Final = {"payload": {"protocol": "ip", "field": "saddr"}}


def lacks_source_nat(subnet: str) -> bool:
    """Return True only if the firewall can be read, and no rule but vswitchctl's can apply to the subnet."""
    try:
        sources = [*_nftables_sources(), *_iptables_sources()]
    except ApplyError:
        return False
    return not any(
        ip_network(source, strict=False).overlaps(ip_network(subnet, strict=False)) for source in sources
    )


def _nftables_sources() -> Iterator[str]:
    for rule in (entry["rule"] for entry in list_ruleset() if "rule" in entry):
        translates = any(statement.keys() & {"masquerade", "snat"} for statement in rule["expr"])
        if translates and rule["family"] != "ip6":
            yield _find_source(rule["expr"])


def _find_source(statements: list[dict[str, Any]]) -> str:
    for statement in statements:
        match statement.get("match"):
            case {"op": "==", "left": field, "right": {"prefix": prefix}} if field == _SOURCE_FIELD:
                return f"{prefix['addr']}/{prefix['len']}"
    return _ANY_SOURCE


def _iptables_sources() -> Iterator[str]:
    for _, line in list_iptables_rules():
        if re.search(r" -j (MASQUERADE|SNAT)\b", line):
            source = re.match(r"-A \S+ -s ([\d.]+/\d+) ", line)
            yield source[1] if source else _ANY_SOURCE
