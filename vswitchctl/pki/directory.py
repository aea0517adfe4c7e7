"""Define the paths at which a host stores its certificates and keys."""

from dataclasses import dataclass
from pathlib import Path

TEXT_KEY_FILE = "text.key"
"""The file in the state directory that contains the host's own key for the texts of applied files."""

IDENTITY_FILE = "identity.crt"


@dataclass(frozen=True)
class Directory:
    """The paths of the certificates and keys in `settings.pki_dir`. Only members have the CA key."""

    path: Path

    @property
    def ca(self) -> Path:
        return self.path / "ca.crt"

    @property
    def ca_key(self) -> Path:
        return self.path / "ca.key"

    @property
    def certificate(self) -> Path:
        return self.path / "host.crt"

    @property
    def key(self) -> Path:
        return self.path / "host.key"

    @property
    def cluster(self) -> Path:
        """Return the directory of the keys with which the daemon renews this host's certificates."""
        return self.path / "cluster"

    @property
    def identity(self) -> Path:
        return self.cluster / IDENTITY_FILE

    @property
    def members(self) -> Directory:
        """Return the directory of the certificates that authenticate the members of the OVSDB cluster.

        ovsdb-server gives full write access to every client with a certificate from a CA that it trusts. The
        cluster therefore uses a separate CA.
        """
        return Directory(self.path / "database")
