"""Store this host's private WireGuard key and the public keys of its peers on the host's disk."""

import logging
import re
from base64 import b64decode, b64encode
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from vswitchctl import durable
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.errors import UserError
from vswitchctl.pki.private_file import check_private, write_private

LOG = logging.getLogger(__name__)

KEY_PATTERN: Final = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")
"""Matches 32 bytes in canonical Base64 (RFC 4648 section 3.5), so that each key has only one spelling."""


class KeyPair(NamedTuple):
    """A private key and its public key, both in Base64."""

    private: str
    public: str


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
            new_key = X25519PrivateKey.generate().private_bytes_raw()
            write_private(self._private_file, b64encode(new_key) + b"\n")
            LOG.info("created the WireGuard key %s", self._private_file)
        check_private(self._private_file, "the WireGuard key")
        private = self._private_file.read_text(encoding="ascii", errors="replace").strip()
        if not KEY_PATTERN.fullmatch(private):
            raise UserError(
                f"the file {self._private_file} does not contain a WireGuard key",
                "delete the file, so that the daemon creates a new key",
            )
        public = X25519PrivateKey.from_private_bytes(b64decode(private)).public_key().public_bytes_raw()
        return KeyPair(private, b64encode(public).decode())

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
