"""Provide mutual TLS for the library `ovs`, with server name verification and readable errors.

The library does not check the server's name, so any host with a valid certificate could impersonate the
database.

Certificates are reloaded for each connection, so renewing them requires no restart.
"""

import contextlib
import errno
import socket
import ssl
from collections.abc import Iterator
from contextvars import ContextVar
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, cast

import ovs.poller
import ovs.socket_util
import ovs.stream
lazy from cryptography import x509
lazy from cryptography.exceptions import InvalidSignature
lazy from cryptography.x509 import Certificate

from vswitchctl.errors import UserError
from vswitchctl.pki.private_file import check_private

ISSUE_REMEDY = "issue a certificate with 'vswitchctl pki issue' on the host that has the CA"

CERTIFICATE_REMEDY = "run 'vswitchctl doctor' to find the faulty certificate and the command that renews it"
"""Error messages give this advice if a connection has failed because of TLS."""


class Identity:
    """Loads the TLS client credentials `ca.crt`, `host.crt` and `host.key` from a directory.

    `directory` is None if the client has no certificate. `failure` holds the TLS error of the last
    connection, if any. Its text lacks the subject, which `describe_failure` adds.
    """

    def __init__(self, directory: Path | None) -> None:
        self.directory = directory
        self.failure = ""

    def context(self) -> ssl.SSLContext:
        """Create the TLS context for one connection.

        Raises UserError if a file is missing or invalid, or if other users can access the key.
        """
        if self.directory is None:
            raise UserError(
                "no client certificate was specified",
                "specify a directory that contains ca.crt, host.crt and host.key",
            )
        ca_file, certificate, key = (self.directory / name for name in ("ca.crt", "host.crt", "host.key"))
        for path in (ca_file, certificate):
            if not path.is_file():
                raise UserError(f"{path} is missing", ISSUE_REMEDY)
        check_private(key, "the key", ISSUE_REMEDY)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        try:
            context.load_verify_locations(ca_file)
            # Pass an empty password, or OpenSSL would prompt for the password of an encrypted key.
            context.load_cert_chain(certificate, key, password=lambda: b"")
        except (ssl.SSLError, OSError) as error:
            raise UserError(
                f"the files {certificate} and {key} are not a valid pair of certificate and key: {error}",
                ISSUE_REMEDY,
            ) from error
        return context

    def check(self) -> ssl.SSLContext:
        """Validate the client's own certificate, and return the TLS context for one connection.

        Raises UserError if the certificate is unreadable, is not valid now or is not signed by ca.crt. This
        gives the user a clear error, whereas the server would reject the certificate without explanation.
        """
        context = self.context()
        directory = cast(Path, self.directory)
        certificate = x509.load_pem_x509_certificate((directory / "host.crt").read_bytes())
        ca_certificates = x509.load_pem_x509_certificates((directory / "ca.crt").read_bytes())
        if not any(_issued_by(certificate, ca) for ca in ca_certificates):
            raise UserError(
                f"the certificate {directory}/host.crt is not signed by the CA in ca.crt", ISSUE_REMEDY
            )
        if certificate.not_valid_after_utc < datetime.now(UTC):
            expiry_date = f"{certificate.not_valid_after_utc:%Y-%m-%d}"
            raise UserError(f"the certificate {directory}/host.crt expired on {expiry_date}", ISSUE_REMEDY)
        now = datetime.now(UTC)
        if certificate.not_valid_before_utc > now:
            raise UserError(
                f"the certificate {directory}/host.crt is not valid before "
                f"{certificate.not_valid_before_utc:%Y-%m-%d %H:%M} UTC, but the clock of this host has "
                f"{now:%Y-%m-%d %H:%M} UTC",
                f"correct the clock if it is wrong. Otherwise, {CERTIFICATE_REMEDY}",
            )
        return context

    @contextlib.contextmanager
    def shown(self) -> Iterator[None]:
        """Use this client certificate for all 'ssl:' connections that are opened inside the `with` block."""
        ovs.stream.Stream.register_method("ssl", TlsStream)
        token = _IDENTITY.set(self)
        try:
            yield
        finally:
            _IDENTITY.reset(token)

    def describe_failure(self, peer: str) -> str:
        """Describe the last TLS failure, or return '' if there was no failure.

        `peer` is the name of the server in the description, such as 'the switch'.
        """
        return self.failure and f"{peer} {self.failure}"

    def note(self, error: ssl.SSLError) -> None:
        """Record why the client or the server rejected the TLS connection."""
        if isinstance(error, ssl.SSLCertVerificationError):
            self.failure = f"presented an invalid certificate: {error.verify_message}"
        else:
            self.failure = f"refused the TLS connection: {error.reason or error}"


def _issued_by(certificate: Certificate, authority: Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


_IDENTITY: ContextVar[Identity | None] = ContextVar("identity", default=None)


class TlsStream(ovs.stream.SSLStream):  # type: ignore[misc]
    """A TLS connection for the library `ovs` that verifies the server's name.

    Open the connection inside a `with identity.shown():` block, which supplies the client certificate.
    """

    def __init__(self, connection: Any, name: str, status: int, is_server: bool = False) -> None:
        super().__init__(connection, name, status, is_server)
        self._identity = _IDENTITY.get()
        self._wants_input = False

    @staticmethod
    def _open(suffix: str, dscp: int) -> tuple[int, Any]:
        identity = _IDENTITY.get()
        if identity is None:
            return errno.EACCES, None
        try:
            context = identity.check()
        except UserError as error:
            identity.failure = f"cannot be contacted, because {error.message}"
            return errno.EACCES, None
        address = ovs.socket_util.inet_parse_active(suffix, 0, raises=False)
        family, tcp_socket = ovs.socket_util.inet_create_socket_active(socket.SOCK_STREAM, address)
        if tcp_socket is None:
            return family, None  # After a failure, the library returns an errno in place of the family.
        tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        tls_socket = context.wrap_socket(
            tcp_socket, do_handshake_on_connect=False, server_hostname=address[0]
        )
        status = ovs.socket_util.inet_connect_active(tls_socket, address, family, dscp)
        return (status, None) if status else (0, tls_socket)

    def connect(self) -> int:
        """Continue the TLS handshake. Return 0 when done, EAGAIN while in progress, or another errno."""
        status = int(ovs.stream.Stream.connect(self))
        if status:
            return status
        self._wants_input = False
        try:
            self.socket.do_handshake()
        except ssl.SSLWantReadError:
            self._wants_input = True
            return errno.EAGAIN
        except ssl.SSLWantWriteError:
            return errno.EAGAIN
        except ssl.SSLError as error:
            self._note(error)
            return errno.EPROTO
        except OSError as error:
            return error.errno or errno.EPROTO
        return 0

    def connect_wait(self, poller: Any) -> None:
        if self._wants_input:
            poller.fd_wait(self.socket, ovs.poller.POLLIN)
        else:
            super().connect_wait(poller)

    def recv(self, size: int) -> tuple[int, bytes]:
        """Return (0, data) on success, (0, b'') at the end of the stream, or (errno, b'') on an error."""
        status = self.connect()
        if status:
            return status, b""
        try:
            return 0, self.socket.recv(size)
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            return errno.EAGAIN, b""
        except ssl.SSLZeroReturnError:
            return 0, b""
        # Record TLS errors on reads, because TLS 1.3 rejects client certificates after the handshake.
        except ssl.SSLError as error:
            self._note(error)
            return errno.EPROTO, b""
        except OSError as error:
            return error.errno or errno.EPROTO, b""

    def _note(self, error: ssl.SSLError) -> None:
        if self._identity is not None:
            self._identity.note(error)
