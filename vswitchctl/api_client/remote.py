"""The connection settings for a remote daemon: its URL, the API token and the CA certificate."""

import ssl
from dataclasses import dataclass
from http.client import HTTPS_PORT
from pathlib import Path
from urllib.parse import urlsplit

from vswitchctl.errors import UserError
from vswitchctl.pki.private_file import check_private

MAX_TOKEN_BYTES = 1024


@dataclass(frozen=True, slots=True)
class Remote:
    """The address and credentials of a remote daemon.

    `url` has the form https://HOST:PORT. If `ca_file` is None, the system's CA certificates are used.
    """

    url: str
    token_file: Path | None
    ca_file: Path | None = None

    def __str__(self) -> str:
        return self.url

    def checked_url(self) -> str:
        """Return the daemon's URL. Raise UserError unless the URL has the form https://HOST:PORT.

        The check ensures that a token is never sent unencrypted and is never part of the URL.
        """
        if not _is_https_origin(self.url):
            raise UserError(
                f"--url '{_strip_credentials(self.url)}' is not a valid address of a daemon",
                "write the address as https://HOST:PORT",
            )
        parts = urlsplit(self.url)
        if parts.username is not None or parts.password is not None:
            raise UserError(
                "--url contains a user name or password, which other users of this host can see",
                "put the token in a file, and give that file with --token-file",
            )
        return self.url.rstrip("/")

    def host_and_port(self) -> tuple[str, int]:
        """Return the address to connect to. Raise UserError if the URL is invalid."""
        parts = urlsplit(self.checked_url())
        port = HTTPS_PORT if parts.port is None else parts.port
        return parts.hostname or "", port

    def token(self) -> str:
        """Read the API token from the token file.

        Raise UserError if the file is missing, is accessible to other users, or contains no token.
        """
        if self.token_file is None:
            raise UserError(
                f"the daemon at {self.url} requires an API token",
                "give the file that contains the token with --token-file FILE",
            )
        check_private(self.token_file, "the token file", "to create a token, run: vswitchctl token create")
        try:
            text = self.token_file.read_bytes()[:MAX_TOKEN_BYTES].decode("ascii").strip()
        except (OSError, UnicodeDecodeError) as error:
            raise UserError(f"the token file {self.token_file} cannot be read: {error}") from error
        if not text or not text.isprintable() or " " in text:
            raise UserError(
                f"the token file {self.token_file} does not contain a token",
                "write the token on a single line in the file, without any other text",
            )
        return text

    def tls(self) -> ssl.SSLContext:
        """Create the TLS context. Raise UserError if `ca_file` contains no certificate."""
        try:
            context = ssl.create_default_context(cafile=self.ca_file)
        except (OSError, ssl.SSLError) as error:
            raise UserError(
                f"cannot read a CA certificate from the file {self.ca_file}: {error}",
                "give the daemon's ca.crt file with --ca-file",
            ) from error
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        return context


def _is_https_origin(url: str) -> bool:
    try:
        parts = urlsplit(url)
        _ = parts.port  # Reading `port` raises ValueError if the URL has an invalid port number.
    except ValueError:
        return False
    return parts.scheme == "https" and bool(parts.hostname) and not parts.path.strip("/") and not parts.query


def _strip_credentials(url: str) -> str:
    """Return the URL without the part before '@', which may contain a password."""
    return url.rpartition("@")[2]
