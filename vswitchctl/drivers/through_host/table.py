"""Load, watch and delete the nftables tables of an exit host and of host ports, with the program nft(8)."""

import json
import re
import subprocess
from contextlib import suppress
from functools import cache
from typing import Any, Final, Literal

from vswitchctl.distribution import NFTABLES, install_remedy, locate_program
from vswitchctl.drivers.netlink.nftables import NFPROTO_INET, has_table, read_generation
from vswitchctl.errors import ApplyError
from vswitchctl.runtime.time_scale import scaled

NAME: Final = "vswitchctl-exit"
HOST_PORTS: Final = "vswitchctl-host-ports"
TABLES: Final = (NAME, HOST_PORTS)
TIMEOUT: Final = scaled(30.0)


def _deletion(name: str) -> str:
    """Return a script that first creates the table, because nft refuses to delete a missing one."""
    return f"table inet {name}\ndelete table inet {name}\n"


def has_nft() -> bool:
    return locate_program("nft") is not None


def _nft(*arguments: str, script: str = "") -> str:
    program = locate_program("nft")
    if program is None:
        raise ApplyError("the program 'nft' is not installed", install_remedy(NFTABLES))
    try:
        result = subprocess.run(
            [program, *arguments], input=script, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
    except subprocess.TimeoutExpired as error:
        raise ApplyError(f"nft did not finish within {TIMEOUT:.0f} seconds") from error
    if result.returncode:
        first_lines = result.stderr.splitlines()[:2]
        raise ApplyError(f"nft failed: {' '.join(first_lines)}")
    return result.stdout


@cache
def has_fib() -> bool:
    """Check whether the kernel's nftables can look up routes. Every distribution's kernel can do so."""
    script = f"table inet {NAME} {{ chain fib_test {{ fib saddr type local; }}; }}"
    try:
        _nft("--check", "-f", "-", script=script)
    except ApplyError:
        return False
    return True


def list_ruleset(only_family: str | None = None, *, with_elements: bool = False) -> list[dict[str, Any]]:
    """Return the objects of other programs' tables, by default with empty sets. Raises ApplyError.

    nft 1.0.6 can garble its JSON from a table with a flag onwards, so the held copy must never be listed.
    """
    chains = [entry["chain"] for entry in _list({"chains": {}}) if "chain" in entry]
    objects = []
    for family, name in dict.fromkeys((chain["family"], chain["table"]) for chain in chains):
        if not name.startswith("vswitchctl") and only_family in (None, family):
            objects += _list({"table": {"family": family, "name": name}}, with_elements=with_elements)
    for rule in (entry["rule"] for entry in objects if "rule" in entry):
        rule["expr"] = [_as_object(statement) for statement in rule.get("expr", ())]
    return objects


def list_elements(kind: Literal["set", "map"], family: str, table: str, name: str) -> list[Any]:
    """Return the elements of a named set or map. Raises ApplyError."""
    *_, listed = _list({kind: {"family": family, "table": table, "name": name}}, with_elements=True)
    return list(listed[kind].get("elem", ()))


def list_hooked_devices(family: str, table: str, chain: str) -> list[str]:
    """Return the devices of a chain with the hook ingress or egress, which nft 1.0.6 omits from its JSON."""
    printed = _nft("--terse", "list", "chain", family, table, chain)
    devices = re.search(r" devices? (.*?) priority ", printed)
    return re.findall(r'[^\s={},"]+', devices[1]) if devices else []


def _as_object(statement: dict[str, Any] | str) -> dict[str, Any]:
    """nft prints a statement as text if it has no JSON for it (stmt_print_json in src/json.c)."""
    return {"text": statement} if isinstance(statement, str) else statement


def _list(what: dict[str, Any], *, with_elements: bool = False) -> list[dict[str, Any]]:
    command = json.dumps({"nftables": [{"list": what}]})
    options = ["--json"] if with_elements else ["--json", "--terse"]
    try:
        return list(json.loads(_nft(*options, "-f", "-", script=command))["nftables"])
    except ValueError as error:
        raise ApplyError(f"nft printed invalid JSON: {error}") from error


def table_exists(name: str = NAME) -> bool:
    with suppress(OSError):  # The kernel has no nftables.
        return has_table(NFPROTO_INET, name)
    return False


def delete_table(name: str = NAME) -> None:
    if table_exists(name):
        _nft("-f", "-", script=_deletion(name))


def read_counters() -> dict[str, int]:
    """Return the number of packets of each named counter in the table. Raises ApplyError."""
    objects = json.loads(_nft("--json", "list", "counters", "table", "inet", NAME))["nftables"]
    return {entry["counter"]["name"]: entry["counter"]["packets"] for entry in objects if "counter" in entry}


class Table:
    """Keeps the table loaded. The methods may raise ApplyError and OSError."""

    def __init__(self, name: str = NAME) -> None:
        self.name = name
        self.contents = ""  # The script that was last loaded.
        self._listing = ""  # What nft printed for the table right after that.
        self.generation = b""  # The version of the kernel's whole ruleset when the table was last intact.

    def load(self, contents: str) -> bool:
        """Replace the table in one transaction unless it has these contents, and return whether it did."""
        if contents == self.contents and self.is_intact():
            return False
        self.contents = ""  # If a step below fails, the next call loads the table again.
        _nft("-f", "-", script=f"{_deletion(self.name)}table inet {self.name} {{\n{contents}\n}}\n")
        generation = read_generation()
        listing = list_table(self.name)
        if not listing:  # A firewall has just flushed the ruleset, so `is_intact` asks for another load.
            self._listing = ""
            return True
        self.generation = generation
        self._listing = listing
        self.contents = contents
        return True

    def is_intact(self) -> bool:
        """Check that no other program has changed the table. This is cheap while no rule changes anywhere."""
        generation = read_generation()
        if generation == self.generation:
            return True
        if not self._listing or list_table(self.name) != self._listing:
            return False
        self.generation = generation  # Only other tables have changed.
        return True


def list_table(name: str) -> str:
    """Return what nft prints for the table, or '' if it does not exist."""
    try:
        return _nft("--stateless", "--terse", "list", "table", "inet", name) if table_exists(name) else ""
    except ApplyError:
        if table_exists(name):
            raise
        return ""
