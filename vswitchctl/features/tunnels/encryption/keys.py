"""Store this host's private WireGuard key and the public keys of its peers on the host's disk."""

import logging
from collections.abc import Mapping
from pathlib import Path

from vswitchctl import durable
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.pki.wireguard_keys import KeyPair, read_pair, write_new_key

LOG = logging.getLogger(__name__)


class KeyFiles:
    """The key files in the state directory. All methods may raise OSError."""

    def __init__(self, state_dir: Path) -> None:
        self._private_file = state_dir / "wireguard.key"
        self._peers_file = SavedModel(
            state_dir / "wireguard-peers.json", dict[str, str], "the peers' keys must come from the database"
        )

    def load_key_pair(self) -> KeyPair:
        """Return this host's keys, and create them if necessary. Raise UserError if the file is unusable."""
        if not self._private_file.exists():
            write_new_key(self._private_file)
            LOG.info("created the WireGuard key %s", self._private_file)
        return read_pair(self._private_file, "delete the file, so that the daemon creates a new key")

    def load_peer_keys(self) -> dict[str, str]:
        """Return the public keys that this host last used, by host name."""
        return self._peers_file.load() or {}

    def save_peer_keys(self, keys: Mapping[str, str]) -> None:
        """Save the public keys of the peers, so that the tunnels work after a boot without the database."""
        self._peers_file.store(dict(keys))

    def delete(self) -> None:
        """Delete all keys."""
        for file in (self._private_file, self._peers_file.path):
            durable.delete(file)
