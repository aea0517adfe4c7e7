"""Manage the keys that encrypt the stored text of topology files.

Every host can read the whole intent database, because the access control of ovsdb-server restricts only
writes (ovsdb-server(7), section 4.1.3). The members therefore derive the key from a secret that only members
have: the private key of the member CA. A host without that secret uses a random key of its own.
"""

import base64
import hmac
import re
import secrets
import threading
from hashlib import sha256
from pathlib import Path
from typing import Final

from cryptography.fernet import Fernet, InvalidToken

from vswitchctl.pki.directory import TEXT_KEY_FILE, Directory
from vswitchctl.pki.private_file import write_private

RETAINED_KEYS: Final = "text-keys"
"""The subdirectory in which a member keeps the keys that it derived from earlier member CAs."""

_CREATION_LOCK: Final = threading.Lock()


class TextKeys:
    """Encrypts with the current key, and decrypts with any key of this host. Methods may raise OSError."""

    def __init__(self, pki_dir: Path, state_dir: Path) -> None:
        self._members = Directory(pki_dir).members
        self._own_file = state_dir / TEXT_KEY_FILE

    def encrypt(self, content: bytes) -> tuple[str, str]:
        """Return a digest and the encrypted content. Equal digests mean the same content and the same key."""
        key = _cluster_key(self._members) or self._own_key()
        digest = hmac.digest(_derive(key, "digest"), content, "sha256").hex()
        return digest, _cipher(key).encrypt(content).decode()

    def decrypt(self, token: str) -> bytes | None:
        """Return the decrypted content, or None if this host does not have the key."""
        files = (self._own_file, *(self._members.path / RETAINED_KEYS).glob("*.key"))
        for key in filter(None, (_cluster_key(self._members), *map(_read, files))):
            try:
                return _cipher(key).decrypt(token.encode())
            except InvalidToken:
                continue
        return None

    def derive(self, purpose: str) -> str:
        """Return a secret for another purpose, which reveals nothing about the key."""
        return _derive(_cluster_key(self._members) or self._own_key(), purpose).hex()

    def check(self) -> None:
        """Raise OSError if `encrypt` would find its key unusable. No key is created."""
        if not _cluster_key(self._members) and self._own_file.exists():
            self._own_key()

    def _own_key(self) -> bytes:
        with _CREATION_LOCK:
            if not self._own_file.exists():
                write_private(self._own_file, secrets.token_hex().encode())
            key = _read(self._own_file)
        if not re.fullmatch(rb"[0-9a-f]{64,}", key):
            raise OSError(
                f"the file {self._own_file} is damaged. Restore it, or delete it to get a new key, which "
                "cannot decrypt the earlier texts"
            )
        return key


def retain_cluster_key(members: Directory) -> None:
    """Save the key that is derived from the member CA, so that texts stay readable after a CA rotation."""
    key = _cluster_key(members)
    file = members.path / RETAINED_KEYS / f"{sha256(key).hexdigest()[:16]}.key"
    if key and not file.exists():
        write_private(file, key)


def _cluster_key(members: Directory) -> bytes:
    secret = _read(members.ca_key)
    return _derive(secret, "topology text").hex().encode() if secret else b""


def _cipher(key: bytes) -> Fernet:
    return Fernet(base64.urlsafe_b64encode(_derive(key, "encryption")))


def _derive(secret: bytes, purpose: str) -> bytes:
    """Derive a key with HKDF-Extract (RFC 5869 section 2.2). The purpose is the salt."""
    return hmac.digest(f"vswitchctl {purpose}".encode(), secret, "sha256")


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return b""
