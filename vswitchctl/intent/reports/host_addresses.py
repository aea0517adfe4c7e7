"""Publish and read the IP addresses of the hosts, and the IPv6 addresses that their VMs have not taken.

Both share the table Host_Address. A row of the latter kind holds a JSON list of topologies and interfaces.
Earlier releases skip that list, because it is not an address, so the database needs no upgrade.
"""

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from itertools import batched, islice
from typing import Final
from urllib.parse import urlsplit

from vswitchctl.intent.reports.store import ReportStore
from vswitchctl.intent.topologies.tables import HOST_ADDRESS
from vswitchctl.model.state.host_guard import SiteAddresses, Untaken
from vswitchctl.runtime.memo import function_cache

_UNTAKEN_PER_ROW: Final = 4
_MAX_UNTAKEN_ROWS: Final = 192
"""With these limits, the rows fit into the host's quota (`drivers/database_guard/report_rules.py`)."""


class HostAddressStore(ReportStore):
    """The base class of `IntentDatabase` for the addresses of hosts. A host can write only its own."""

    def site_addresses(self) -> SiteAddresses:
        """Return the addresses of all hosts, as far as the replica knows them."""
        with self._connection.lock:
            endpoints = [row.address for row in self._replica.hosts()]
            published = [row.address for row in self._replica.tables[HOST_ADDRESS].rows.values()]
        addresses = frozenset(_parse(text for text in published if not _is_report(text)))
        return SiteAddresses(frozenset(_parse_endpoints(endpoints)), addresses)

    def untaken_addresses(self) -> frozenset[Untaken]:
        """Return the reports of all hosts, as far as the replica knows them."""
        with self._connection.lock:
            rows = [(row.host, row.address) for row in self._replica.tables[HOST_ADDRESS].rows.values()]
        return frozenset[Untaken]().union(*(_decode(host, text) for host, text in rows if _is_report(text)))

    def report_untaken(self, reports: Iterable[Untaken]) -> None:
        """Replace the reports of this host. Raises Unreachable and ApplyError."""
        pairs = sorted((report.topology, report.end) for report in reports)
        batches = islice(batched(pairs, _UNTAKEN_PER_ROW, strict=False), _MAX_UNTAKEN_ROWS)
        rows = [{"address": json.dumps(batch)} for batch in batches]
        self._replace_own_rows(HOST_ADDRESS, rows, lambda row: _is_report(row.address))

    def publish_addresses(self, addresses: Iterable[str]) -> None:
        """Replace the published addresses of this host. Raises Unreachable and ApplyError."""
        rows = [{"address": address} for address in addresses]
        self._replace_own_rows(HOST_ADDRESS, rows, lambda row: not _is_report(row.address))

    def has_published_addresses(self) -> bool:
        with self._connection.lock:
            return any(row.host == self.host for row in self._replica.tables[HOST_ADDRESS].rows.values())


def _is_report(text: str) -> bool:
    return text.startswith("[")


@function_cache(maxsize=4096)
def _decode(host: str, text: str) -> frozenset[Untaken]:
    """Return the reports of a row, or none if it is malformed. A host may write anything."""
    with suppress(ValueError, TypeError, RecursionError):
        return frozenset(Untaken(host, str(topology), str(end)) for topology, end in json.loads(text))
    return frozenset()


def _parse_endpoints(endpoints: Iterable[str]) -> Iterator[IPv4Address | IPv6Address]:
    for endpoint in endpoints:
        with suppress(ValueError):
            yield from _parse([urlsplit(f"//{endpoint}").hostname or ""])


def _parse(texts: Iterable[str]) -> Iterator[IPv4Address | IPv6Address]:
    """Yield the texts that are addresses. A host may have a DNS name, and may write anything."""
    for text in texts:
        with suppress(ValueError):
            yield ip_address(text.partition("%")[0])
