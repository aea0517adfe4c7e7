"""Publish and read the IP addresses of the hosts."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from urllib.parse import urlsplit

from vswitchctl.intent.reports.store import ReportStore
from vswitchctl.intent.topologies.tables import HOST_ADDRESS
from vswitchctl.model.state.host_guard import SiteAddresses


class HostAddressStore(ReportStore):
    """The base class of `IntentDatabase` for the addresses of hosts. A host can write only its own."""

    def site_addresses(self) -> SiteAddresses:
        """Return the addresses of all hosts, as far as the replica knows them."""
        with self._connection.lock:
            endpoints = [row.address for row in self._replica.hosts()]
            published = [row.address for row in self._replica.tables[HOST_ADDRESS].rows.values()]
        return SiteAddresses(frozenset(_parse_endpoints(endpoints)), frozenset(_parse(published)))

    def publish_addresses(self, addresses: Iterable[str]) -> None:
        """Replace the published addresses of this host. Raises Unreachable and ApplyError."""
        self._replace_own_rows(HOST_ADDRESS, [{"address": address} for address in addresses])

    def has_published_addresses(self) -> bool:
        with self._connection.lock:
            return any(row.host == self.host for row in self._replica.tables[HOST_ADDRESS].rows.values())


def _parse_endpoints(endpoints: Iterable[str]) -> Iterator[IPv4Address | IPv6Address]:
    for endpoint in endpoints:
        with suppress(ValueError):
            yield from _parse([urlsplit(f"//{endpoint}").hostname or ""])


def _parse(texts: Iterable[str]) -> Iterator[IPv4Address | IPv6Address]:
    """Yield the texts that are addresses. A host may have a DNS name, and may write anything."""
    for text in texts:
        with suppress(ValueError):
            yield ip_address(text.partition("%")[0])
