"""List the ports that the host's firewall already forwards. The format is in libnftables-json(5)."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from fnmatch import fnmatchcase
from ipaddress import ip_network
from typing import Any, NamedTuple

from vswitchctl.drivers.firewall_chains import Chain, name_extension
from vswitchctl.drivers.through_host.routes import Address
from vswitchctl.drivers.through_host.table import list_ruleset
from vswitchctl.errors import ApplyError


class TranslatedPorts(NamedTuple):
    protocol: str
    ports: range
    chain: Chain


def list_translated_ports(
    addresses: Collection[Address], devices: Collection[str]
) -> Iterator[TranslatedPorts]:
    """Yield the ports whose destination a foreign rule changes, if they arrive at an address by a device."""
    try:
        objects = list_ruleset()
    except ApplyError:  # A ruleset that nft cannot print must not block every forward.
        return
    chains = [entry["chain"] for entry in objects if "chain" in entry]
    outgoing = {
        Chain(one["family"], one["table"], one["name"]) for one in chains if one.get("hook") == "output"
    }
    for rule in (entry["rule"] for entry in objects if "rule" in entry):
        chain = Chain(rule["family"], rule["table"], rule["chain"])
        if chain in outgoing or chain.family == "ip6" or not any(map(_translates, rule["expr"])):
            continue
        wanted = _read_conditions(rule["expr"])
        names = wanted.get("iifname") or wanted.get("iif") or ["*"]
        if not any(fnmatchcase(device, str(name)) for device in devices for name in names):
            continue
        if not any(_has(value, addresses) for value in wanted.get("ip daddr", ["0.0.0.0/0"])):
            continue
        for protocol in ("tcp", "udp"):
            for value in wanted.get(f"{protocol} dport", ()):
                yield TranslatedPorts(protocol, _read_ports(value), chain)


def _translates(statement: dict[str, Any]) -> bool:
    return bool(statement.keys() & {"dnat", "redirect"}) or name_extension(statement, "target") in (
        "DNAT",
        "REDIRECT",
    )


def _read_conditions(statements: list[dict[str, Any]]) -> dict[str, list[Any]]:
    """Return the values that a rule demands for each field, as in {'tcp dport': [80, 443]}."""
    conditions = {}
    for match in (statement["match"] for statement in statements if "match" in statement):
        field = match["left"].get("payload") or match["left"].get("meta")
        value = match["right"]
        if field and match["op"] == "==":
            is_set = isinstance(value, dict) and "set" in value
            conditions[" ".join(map(str, field.values()))] = value["set"] if is_set else [value]
    return conditions


def _has(value: Any, addresses: Collection[Address]) -> bool:
    """Check whether an address or a prefix has one of the addresses. A named set begins with '@'."""
    if isinstance(value, dict):
        value = "{addr}/{len}".format_map(value["prefix"]) if "prefix" in value else "@"
    return not value.startswith("@") and any(address in ip_network(value) for address in addresses)


def _read_ports(value: Any) -> range:
    if isinstance(value, int):
        return range(value, value + 1)
    if isinstance(value, dict) and "range" in value:
        first, last = value["range"]
        return range(first, last + 1)
    return range(0)  # This is a named set.
