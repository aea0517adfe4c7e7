"""Bind the API's TCP listeners, and configure TLS with optional client certificates (mTLS)."""

import errno
import logging
import os
import socket
import ssl
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from vswitchctl.errors import Conflict, UserError
from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.pki.private_file import check_private
from vswitchctl.pki.reloading import FileBackedCache

LOG = logging.getLogger(__name__)

CIPHERS = "ECDHE+AESGCM:ECDHE+CHACHA20"
"""The allowed TLS 1.2 ciphers, which all have forward secrecy and AEAD (RFC 9325 section 4.2).

TLS 1.3 needs no such list, because all its ciphers have both properties.
"""

CREATE_CERTIFICATE_REMEDY = (
    "to create a certificate and a key, run 'vswitchctl pki init' and then 'vswitchctl pki issue --here'"
)

PEER_PORT = 6644
"""The default TCP port for requests between daemons.

It is the next port after 6640 to 6643, which OVSDB servers commonly use.
"""

FREEBIND = {
    socket.AF_INET: (socket.IPPROTO_IP, 15),
    socket.AF_INET6: (socket.IPPROTO_IPV6, 78),
}
"""The socket level and option number of IP_FREEBIND (ip(7)) and IPV6_FREEBIND (linux/in6.h).

conda-forge's Python lacks the constant for IPv6.
"""


@dataclass(frozen=True)
class TlsFiles:
    """The certificate and key files of a TLS listener.

    - `setting` is the configuration key that error messages mention, such as api_listen.
    - `clients` is the CA certificate that verifies clients, or None if clients need no certificate.
    - `channels` has the names of the protocols that a client may select instead of HTTP.
    """

    setting: str
    certificate: Path
    key: Path
    clients: Path | None = None
    channels: tuple[str, ...] = ()

    def context(self) -> ssl.SSLContext:
        """Create a server SSL context that requires TLS 1.2 or later (RFC 9325 section 3.1.1).

        Raise UserError if a certificate or key file is missing or invalid.
        """
        if not self.certificate.is_file():
            raise UserError(
                (
                    f"the setting {self.setting} needs a certificate, but the file {self.certificate} does "
                    "not exist or is not a regular file"
                ),
                CREATE_CERTIFICATE_REMEDY,
            )
        check_private(self.key, "the key", CREATE_CERTIFICATE_REMEDY)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(CIPHERS)
        context.options |= ssl.OP_NO_COMPRESSION | ssl.OP_NO_RENEGOTIATION
        context.set_alpn_protocols(["http/1.1", *self.channels])
        try:
            # Pass an empty password so that OpenSSL never prompts, because the daemon has no terminal.
            context.load_cert_chain(self.certificate, self.key, password=lambda: b"")
        except (ssl.SSLError, OSError) as error:
            raise UserError(
                f"cannot load the certificate {self.certificate} with the private key {self.key}: {error}",
                CREATE_CERTIFICATE_REMEDY,
            ) from error
        if self.clients is not None:
            self._require_client_certificates(context, self.clients)
        return context

    def _require_client_certificates(self, context: ssl.SSLContext, authority: Path) -> None:
        try:
            context.load_verify_locations(authority)
        except (ssl.SSLError, OSError) as error:
            raise UserError(
                (f"cannot load the CA certificate {authority} for the setting {self.setting}: {error}"),
                CREATE_CERTIFICATE_REMEDY,
            ) from error
        context.verify_mode = ssl.CERT_REQUIRED

    def fresh(self) -> FileBackedCache[ssl.SSLContext]:
        """Return a callable that provides the SSL context and reloads it when the TLS files change.

        Open connections keep their original context.
        """
        clients = () if self.clients is None else (self.clients,)
        return FileBackedCache(self.context, (self.certificate, self.key, *clients))


class AlertingContext:
    """An SSL context for one connection that tells the client why a TLS handshake failed.

    It sends the TLS alert (RFC 8446 section 6.2), which asyncio would otherwise discard.
    """

    def __init__(self, context: ssl.SSLContext, connection: socket.socket) -> None:
        self._context = context
        self._connection = connection

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, **named: Any) -> ssl.SSLObject:
        """Create an SSL object that sends a TLS alert to the client if the handshake fails.

        This class implements no other `ssl.SSLContext` methods, because asyncio calls only this one.
        """
        ssl_object = self._context.wrap_bio(incoming, outgoing, **named)
        handshake = ssl_object.do_handshake

        def handshake_with_alert() -> None:
            try:
                handshake()
            except ssl.SSLWantReadError, ssl.SSLWantWriteError:
                raise
            except ssl.SSLError:
                self._connection.send(outgoing.read())
                raise

        ssl_object.do_handshake = handshake_with_alert  # type: ignore[method-assign]
        return ssl_object


def bind_tcp(text: str, setting: str = "api_listen") -> socket.socket:
    """Return a TCP socket that listens on 'ADDRESS:PORT'. Raise Conflict if the port is in use.

    This works even before the IP address is assigned to the host, for example by DHCP.
    """
    family, address, port = parse_address(text, setting)
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        # Accepted sockets inherit this. Without it, the body of a reply waits 40 ms for the client to
        # acknowledge the head. asyncio sets it only if `proto` is not 0 (asyncio.base_events._set_nodelay).
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if family == socket.AF_INET6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        _bind(listener, address, port, setting)
        listener.listen(socket.SOMAXCONN)
        listener.setblocking(False)
    except OSError as error:
        listener.close()
        raise listen_error(text, setting, error) from error
    return listener


def listen_error(text: str, setting: str, error: OSError) -> UserError:
    error_class = Conflict if error.errno == errno.EADDRINUSE else UserError
    reason = os.strerror(error.errno) if error.errno else error
    return error_class(
        f"cannot listen on address {text} (setting {setting}): {reason}", "choose another address"
    )


def _bind(listener: socket.socket, address: str, port: int, setting: str) -> None:
    try:
        listener.bind((address, port))
    except OSError as error:
        if error.errno != errno.EADDRNOTAVAIL:
            raise
        level, option = FREEBIND[listener.family]
        listener.setsockopt(level, option, 1)
        listener.bind((address, port))
        LOG.warning(
            (
                "setting %s: this host does not have the address %s yet, so clients cannot connect to that "
                "address; if the host will never get the address, correct the setting"
            ),
            setting,
            address,
        )


def parse_address(text: str, setting: str = "api_listen") -> tuple[socket.AddressFamily, str, int]:
    """Parse 'ADDRESS:PORT' into the address family, the IP address and the port.

    Raise UserError if the text is invalid. A host name is invalid, because it may have several addresses.
    """
    address, port = split_socket_address(text)
    try:
        ip = ip_address(address.removeprefix("[").removesuffix("]"))
        number = int(port)
        has_correct_brackets = address.startswith("[") == (ip.version == 6)
        if not 0 <= number <= 65535 or not has_correct_brackets:
            raise ValueError
    except ValueError as error:
        raise UserError(
            f"the value '{text}' of the setting {setting} is not an IP address with a port",
            "use the form 192.0.2.1:8443 or [::]:8443",
        ) from error
    return (socket.AF_INET6 if ip.version == 6 else socket.AF_INET), str(ip), number


def peer_address(text: str) -> str:
    """Validate the `peer_listen` setting, and return it as 'ADDRESS:PORT'.

    A plain IP address gets the default port.
    Other hosts connect to this address, so wildcard addresses and port 0 raise UserError.
    """
    try:
        ip = ip_address(text.removeprefix("[").removesuffix("]"))
        text = f"[{ip}]:{PEER_PORT}" if ip.version == 6 else f"{ip}:{PEER_PORT}"
    except ValueError:
        pass  # The text is not a plain IP address, so parse it as ADDRESS:PORT below.
    _, address, port = parse_address(text, "peer_listen")
    if ip_address(address).is_unspecified or port == 0:
        raise UserError(
            (
                f"other hosts cannot connect to {text}, because the setting peer_listen has a wildcard "
                "address or port 0"
            ),
            "set peer_listen to a specific IP address and port of this host",
        )
    return text
