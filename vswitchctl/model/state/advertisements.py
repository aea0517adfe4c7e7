"""The router advertisements of a network with a divided subnet, which the compiler hands to the keeper."""

import json
from typing import NamedTuple


class AdvertisedRouter(NamedTuple):
    """What all clients of a network are told. `subnets` are on the link, and `servers` resolve names."""

    mac: str
    lifetime: int
    mtu: int
    subnets: list[str]
    servers: list[str]
    search: list[str]

    @property
    def line(self) -> str:
        return json.dumps(self._asdict()) + "\n"


def client_line(mac: str, prefixes: tuple[str, ...]) -> str:
    return f"{mac} {' '.join(prefixes)}\n"


def parse_router(text: str) -> AdvertisedRouter | None:
    """Return the router from the first line of the file, or None if dnsmasq advertises the network."""
    line, _, _ = text.partition("\n")
    return AdvertisedRouter(**json.loads(line)) if line else None


def parse_clients(text: str) -> dict[str, list[str]]:
    """Return the own prefixes of each client, by its MAC address."""
    return {mac: prefixes for mac, *prefixes in map(str.split, text.splitlines()[1:])}
