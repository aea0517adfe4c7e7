"""Make and read the key pairs of WireGuard, which are X25519 keys in Base64."""

from base64 import b64decode, b64encode
from pathlib import Path
from typing import NamedTuple

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from vswitchctl.errors import UserError
from vswitchctl.model.document.vpn import KEY_PATTERN
from vswitchctl.pki.private_file import check_private, write_private


class KeyPair(NamedTuple):
    private: str
    public: str

    def __repr__(self) -> str:
        return f"KeyPair(public={self.public!r})"


def pair_of(private: bytes) -> KeyPair:
    public = X25519PrivateKey.from_private_bytes(private).public_key().public_bytes_raw()
    return KeyPair(b64encode(private).decode(), b64encode(public).decode())


def generate_pair() -> KeyPair:
    return pair_of(X25519PrivateKey.generate().private_bytes_raw())


def write_new_key(file: Path) -> None:
    """Write a new private key in the format of `wg genkey`. Raises OSError."""
    write_private(file, f"{generate_pair().private}\n".encode())


def read_pair(file: Path, remedy: str) -> KeyPair:
    """Read a private key. Raises OSError, and UserError with `remedy` if the file has no key."""
    check_private(file, "the WireGuard key", remedy)
    private = file.read_text(encoding="ascii", errors="replace").strip()
    if not KEY_PATTERN.fullmatch(private):
        raise UserError(f"the file {file} does not contain a WireGuard key", remedy)
    return pair_of(b64decode(private))
