"""Publish and read the public WireGuard keys of the hosts."""

from collections.abc import Mapping

from vswitchctl.intent.reports.store import ReportStore
from vswitchctl.intent.topologies.tables import TUNNEL_KEY


class TunnelKeyStore(ReportStore):
    """The base class of `IntentDatabase` for WireGuard keys. An ordinary host can write only its own key."""

    def tunnel_keys(self) -> Mapping[str, str] | None:
        """Return the public keys by host name, or None if the replica is not up to date."""
        with self._connection.lock:
            if not self.connected:
                return None
            return {row.host: row.public_key for row in self._replica.tables[TUNNEL_KEY].rows.values()}

    def publish_tunnel_key(self, public_key: str) -> None:
        """Store this host's public key, unless it is already stored. Raises Unreachable and ApplyError."""
        self._replace_own_rows(TUNNEL_KEY, [{"public_key": public_key}])
