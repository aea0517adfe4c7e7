"""Corrects a topology file as a user would who does exactly what each printed remedy says."""

import json
import re
import sys
from collections.abc import Callable, Iterable
from ipaddress import ip_network
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from tests.support.commands import run

FIRST_FILES = Path(__file__).with_name("samples") / "first_files"
MAX_ROUNDS = 3


class Place(NamedTuple):
    """The data of a file, and the keys that lead to the subject of a message."""

    data: dict[str, Any]
    keys: list[str]
    message: str

    def mapping(self, depth: int | None = None) -> dict[str, Any]:
        """Return the mapping at the first keys of the path. A switch such as `dhcp: true` becomes one."""
        found = self.data
        for key in self.keys[:depth]:
            if found.get(key, True) is True:
                found[key] = {}
            found = found[key]
        return found

    def dhcp(self) -> dict[str, Any]:
        return self._replace(keys=[*self.keys[:2], "dhcp"]).mapping()


class Reading(NamedTuple):
    """One alternative of a remedy. The edit gets the groups of the pattern, so it invents no value."""

    pattern: str
    edit: Callable[..., object]


def _add(depth: int | None) -> Callable[[Place, str], None]:
    return lambda place, text: place.mapping(depth).update(yaml.safe_load(text))


def _announce_gateway(place: Place, address: str) -> None:
    del place.mapping(2)["gateway"]
    place.dhcp()["gateway"] = address


def _choose_service_address(place: Place) -> None:
    place.dhcp()["address"] = str(ip_network(place.mapping(2)["subnets"])[2])


def _add_gateway(place: Place, text: str) -> None:
    (network,) = re.findall(r"network '(\S+)' has no gateway", place.message)
    place.data["networks"][network].update(yaml.safe_load(text))


DELETE_GATEWAY = Reading("delete the key 'gateway'", lambda place: place.mapping(2).pop("gateway"))
ANNOUNCE_GATEWAY = Reading(r"write (\S+) as 'dhcp.gateway' instead", _announce_gateway)
EXTERNAL_DHCP = Reading("add '(external_dhcp: true)' to the network", _add(2))
PLAIN_TUNNELS = Reading("add '(encryption: none)' instead", _add(2))
FIRST_CHOICES = (
    Reading("add '(range: .*?)' to the network", _add(2)),
    Reading(r"write 'dhcp: \{address: ADDRESS\}' with an address that no machine", _choose_service_address),
    Reading("add a gateway to the network, for example '(.*?)'", _add_gateway),
    Reading("add the port group '(.*?)' for such VMs", _add(None)),
    Reading("write '(resolvers: .*?)' under this key", _add(None)),
    Reading("add '(allowed: .*?)' to this interface", _add(None)),
    Reading(
        r"add the rule (\{.*?\}) to the end of ACL '(\S+)'",
        lambda place, rule, acl: place.data["acls"][acl].append(yaml.safe_load(rule)),
    ),
)


def corrected(name: str, directory: Path, *choices: Reading) -> Path:
    """Return a copy of a first file in which `validate` finds nothing more, not even a warning.

    `choices` has the user's answers to the remedies whose alternatives depend on the site.
    """
    file = directory / name
    data = yaml.safe_load((FIRST_FILES / name).read_text())
    file.write_text(yaml.safe_dump(data, sort_keys=False))
    findings = _validate(file)
    assert findings, "the first file has no mistake"
    for _ in range(MAX_ROUNDS):
        for finding in findings:
            place = Place(data, finding["path"].split("."), finding["message"])
            _follow(finding["remedy"], place, (*choices, *FIRST_CHOICES))
        file.write_text(yaml.safe_dump(data, sort_keys=False))
        findings = _validate(file)
        if not findings:
            return file
    raise AssertionError(f"the remedies lead to further messages: {findings}")


def _validate(file: Path) -> list[dict[str, Any]]:
    command = (sys.executable, "-m", "vswitchctl.cli.main", "validate", str(file), "--json")
    return json.loads(run(*command, check=False))["findings"]


def _follow(remedy: str, place: Place, readings: Iterable[Reading]) -> None:
    for reading in readings:
        if match := re.search(reading.pattern, remedy):
            reading.edit(place, *match.groups())
            return
    raise AssertionError(f"no reading fits the remedy of '{place.message}': {remedy}")
