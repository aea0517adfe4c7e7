"""Send HTTPS requests to the daemons of other hosts, authenticated by this host's certificate.

The periodic status check asks a neighbour to keep the connection open, so that it needs no TLS handshake. The
server agrees only if the client has a host's certificate, and all other idle connections still end after 5
seconds.

An open connection must not hide a fault that would stop a new one. The client therefore probes the port
before each request. The server ends the connection within 2 seconds if its own TLS files change, the client's
certificate expires, or it has no room for another connection. A host that is not a member still opens one TLS
connection for each check, to ask whether the database accepts writes.
"""

import gzip
import logging
import socket
import ssl
import time
import zlib
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from functools import cache
from importlib import import_module
from io import BytesIO
from tempfile import SpooledTemporaryFile
from typing import IO, NamedTuple, cast
from urllib.parse import parse_qs, urlsplit

import httpx

from vswitchctl.cluster.daemons.api_errors import (
    MAX_REPLY_BYTES,
    HostUnreachable,
    Reply,
    error_from_response,
    find_cause,
)
from vswitchctl.cluster.daemons.planned_absence import PlannedAbsence, is_switched_off
from vswitchctl.cluster.database.known_members import KnownMembers
from vswitchctl.errors import NotFound, Unreachable, UserError
from vswitchctl.model.state.hosts import KEEP_OPEN_HEADER, NDJSON_TYPE, TENANT_HEADER, PeerRequest, StoredHost
from vswitchctl.model.views.api_requests import ORIGIN_HEADER, READER_HEADER
from vswitchctl.model.views.tokens import CALLER, acts_for_viewer
from vswitchctl.pki.directory import Directory
from vswitchctl.pki.private_file import check_private
from vswitchctl.pki.reloading import FileBackedCache
from vswitchctl.runtime.priority import is_reading
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.similar_names import suggest_name

CONNECT_TIMEOUT = scaled(2.0)
"""Another host must accept a connection within this many seconds.

Connecting takes milliseconds within a site, and a lost SYN is resent after one second (RFC 6298).
"""

LIST_TIMEOUT = scaled(50.0)
"""The timeout in seconds for downloading a list, such as a list of flows, from another host.

The client that requested the list from this daemon gives up after 60 seconds, so this timeout must be
shorter.
"""

DEAD_HOST_TIMEOUT = scaled(5.0)
"""A host counts as dead if it sends no TCP acknowledgement for this many seconds.

The kernel of a running host acknowledges data immediately, even if the daemon is busy.
"""

KEEPALIVE_OPTIONS = (
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, max(1, round(DEAD_HOST_TIMEOUT))),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1),
)
WATCHED = (*KEEPALIVE_OPTIONS, (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, round(DEAD_HOST_TIMEOUT * 1000)))
"""The socket options that detect a dead remote host (see tcp(7)).

The kernel closes the connection after waiting DEAD_HOST_TIMEOUT seconds for a TCP acknowledgement.
"""

MAX_SMALL_BODY_BYTES = 1 << 15
"""Requests with a body of up to this size use TCP_USER_TIMEOUT to detect a dead host.

A larger body may fill the receiver's socket buffer and stall while the receiver is busy. The timeout would
then close a healthy connection (see tcp(7)).
"""

IDLE_TIMEOUT = 4.0
"""The client keeps an idle HTTP connection for this many seconds.

The value must stay below the server's idle timeout, which is 5 seconds in uvicorn. The connection of a
periodic request is kept until the server closes it.
"""

MAX_CONCURRENT_REQUESTS = 64
"""At most this many requests run concurrently, and as many again for viewers. Each uses one thread.

A viewer is an API caller with a read-only role.
"""

MAX_SMALL_VIEWER_REQUESTS = 36
MAX_LARGE_VIEWER_REQUESTS = 4
"""All viewers together may have this many small and large requests under way to one host.

A host accepts 64 connections from another host by default, and the rest is for operators and for the daemon.
"""

MAX_ERROR_BYTES = 2**24

MAX_IN_MEMORY_BYTES = 2**20
"""A reply of more than this many bytes (before decompression) is buffered in a temporary file."""

ALERTS = {
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": (
        "the remote host requires a certificate, but this host did not present a certificate"
    ),
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "the certificate of this host has expired",
    "TLSV1_ALERT_UNKNOWN_CA": (
        "the remote host does not trust the CA that signed the certificate of this host"
    ),
    "SSLV3_ALERT_BAD_CERTIFICATE": (
        "the certificate of this host was rejected because it is not a valid host certificate"
    ),
    "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE": (
        "the certificate of this host was rejected because it is not a valid host certificate"
    ),
}
"""This table maps OpenSSL's names of TLS alerts (RFC 8446 section 6.2) to error messages."""


Replies = Mapping[str, "Future[Reply]"]
"""Maps each host name to a future for the host's reply. `result()` may raise VswitchctlError."""


logging.getLogger("httpx").setLevel(logging.WARNING)  # Stop httpx from logging every request.


class Peers:
    """A thread-safe client for the daemons of all other hosts. `host` is the local host's name."""

    def __init__(
        self,
        host: str,
        hosts: Callable[[], Mapping[str, StoredHost]],
        pki: Directory,
        addressed: Callable[[], Mapping[str, StoredHost]] | None = None,
        safe_hosts: Callable[[], Collection[str]] = tuple,
    ) -> None:
        """Create a client that authenticates with the host certificate in the directory `pki`.

        `hosts` reads the complete records of all hosts. `addressed` is an optional faster function, whose
        records need only contain the addresses. It must not block, because it runs during the live migration
        of VMs. `safe_hosts` names the hosts in maintenance that were found safe to switch off.
        """
        self.host = host
        self._read_hosts = hosts
        self._read_addresses = addressed or hosts
        self._read_safe_hosts = safe_hosts
        self._pki = pki
        self.members = KnownMembers(pki.cluster)
        self._current_client = FileBackedCache(self._create_client, (pki.certificate, pki.key, pki.ca))
        self._threads = ThreadPoolExecutor(MAX_CONCURRENT_REQUESTS, "peers")
        self._viewer_threads = ThreadPoolExecutor(MAX_CONCURRENT_REQUESTS, "peers for viewers")

    def prepare(self) -> None:
        """Create the HTTP client in advance, so that the first request is not delayed.

        Creating the client takes longer than sending a request.
        """
        # Ignore certificate errors for now. They are raised again when a request is sent.
        with suppress(UserError):
            self._current_client()
        import_module("httpcore")  # Import httpcore now, so that the first request is not delayed.

    def known(self) -> Mapping[str, StoredHost]:
        """Return all hosts in the database by name, including the local host. Raises Unreachable."""
        return self._read_hosts()

    def registered(self) -> Mapping[str, StoredHost]:
        """Return all hosts without loading the whole database. Raises Unreachable.

        The result does not say which topology versions the other hosts have applied.
        """
        return self._read_addresses()

    def find_absent(self, hosts: Collection[str]) -> frozenset[str]:
        """Select the hosts that are off for maintenance. Raises Unreachable."""
        candidates = [host for host in self._read_safe_hosts() if host in hosts and host != self.host]
        if not candidates:
            return frozenset()
        registered = self._read_addresses()
        addresses = {host: registered[host].address for host in candidates if host in registered}
        probes = {host: self._threads.submit(is_switched_off, address) for host, address in addresses.items()}
        return frozenset(host for host, probe in probes.items() if probe.result())

    def ask_all(self, peer_request: PeerRequest, hosts: Collection[str] | None = None) -> Replies:
        """Send the same request to several hosts in parallel, by default to all remote hosts.

        Raises Unreachable if the host names cannot be read from the database.
        """
        read_hosts = cache(self._read_addresses)  # Read the hosts' addresses only once for all requests.
        recipients = read_hosts().keys() - {self.host} if hosts is None else hosts
        threads = self._viewer_threads if acts_for_viewer() else self._threads
        return {
            host: threads.submit(copy_context().run, self._ask, host, peer_request, read_hosts)
            for host in sorted(recipients)
        }

    def ask(self, host: str, peer_request: PeerRequest) -> Reply:
        """Request a list, such as a list of flows, from a remote host and read the whole reply.

        Raises Unreachable, or the error that the remote daemon reports.
        """
        return self._ask(host, peer_request, self._read_addresses)

    def _ask(
        self, host: str, peer_request: PeerRequest, read_hosts: Callable[[], Mapping[str, StoredHost]]
    ) -> Reply:
        # `peer_request.seconds` is the read timeout of the request.
        deadline = time.monotonic() + LIST_TIMEOUT + peer_request.seconds
        response = self._open(host, self._find_address(host, read_hosts()), peer_request)
        try:
            if response.is_error:
                raise error_from_response(_read_error(response))
            body = _download_body(response, host, deadline)
        except httpx.TransportError as error:
            raise _unreachable_error(host, response.url.netloc.decode(), error) from error
        finally:
            response.close()
        if response.headers.get("content-encoding") == "gzip":
            body = cast(IO[bytes], gzip.open(body))  # noqa: SIM115 - it is the result
        return Reply(body, _next_page_cursor(response))

    def open(self, host: str, peer_request: PeerRequest) -> httpx.Response:
        """Send a request and return the response as a stream, which the caller must close.

        Raises NotFound or Unreachable.
        """
        return self._open(host, self._find_address(host, self._read_addresses()), peer_request)

    def _open(self, host: str, address: str, peer_request: PeerRequest) -> httpx.Response:
        if host in self._read_safe_hosts() and is_switched_off(address):
            raise PlannedAbsence.of(host)
        headers = _request_headers(peer_request)
        # An open connection would hide a firewall that blocks only new ones, so probe the port first.
        if peer_request.is_periodic and not is_switched_off(address):
            headers[KEEP_OPEN_HEADER] = "1"
        query = [(name, value) for name, value in peer_request.query if name != "host"]
        try:
            http = self._current_client()
            request = http.build_request(
                peer_request.method,
                f"https://{address}{peer_request.path}",
                params=[*query, ("host", host)],
                headers=headers,
                content=peer_request.content or None,
                timeout=httpx.Timeout(peer_request.seconds, connect=CONNECT_TIMEOUT),
                # The certificate is verified against the host name instead of the IP address.
                extensions={"sni_hostname": host},
            )
            return http.send(request, stream=True)
        except UserError as error:
            raise HostUnreachable(
                f"cannot send a request to host '{host}': {error.message}", error.remedy
            ) from error
        except httpx.TransportError as error:
            raise _unreachable_error(host, address, error) from error
        except (httpx.InvalidURL, UnicodeError, OverflowError) as error:
            # The host itself has written its address, so the text can be anything.
            raise HostUnreachable(
                f"host '{host}' has registered the invalid address {address[:100]!r}",
                "correct VSWITCHCTL_PEER_LISTEN for the daemon of that host",
            ) from error

    def close(self) -> None:
        """Cancel the requests that have not started, and let the running requests finish."""
        for threads in (self._threads, self._viewer_threads):
            threads.shutdown(wait=False, cancel_futures=True)

    def _find_address(self, host: str, hosts: Mapping[str, StoredHost]) -> str:
        if host not in hosts:
            raise NotFound(
                f"unknown host '{host}'",
                suggest_name(host, hosts, "the hosts are:")
                or "to list the hosts, run: vswitchctl show hosts",
            )
        if not hosts[host].address:
            raise HostUnreachable(
                f"host '{host}' does not accept requests from other hosts",
                "set VSWITCHCTL_PEER_LISTEN for the daemon of the remote host",
            )
        return hosts[host].address

    def _create_client(self) -> httpx.Client:
        """Create an HTTPS client that uses this host's current certificate.

        Requests that are running on an earlier client continue. Raises UserError if this host has no
        certificate.
        """
        return httpx.Client(transport=Transport(create_client_context(self._pki)), trust_env=False)


def create_client_context(pki: Directory) -> ssl.SSLContext:
    """Create the TLS context for connections to other daemons. Raises UserError."""
    check_private(pki.key, "this host's key", "to create the key, run: vswitchctl pki issue")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        context.load_cert_chain(pki.certificate, pki.key, password=lambda: b"")
        context.load_verify_locations(pki.ca)
    except (ssl.SSLError, OSError) as error:
        raise UserError(
            f"cannot load this host's certificates from the directory {pki.path}: {error}",
            "to check the certificates, run: vswitchctl pki show",
        ) from error
    return context


class _PoolKey(NamedTuple):
    """Requests share a connection pool if they agree in these properties."""

    address: bytes
    is_small: bool
    for_viewers: bool
    stays_open: bool


class Transport(httpx.BaseTransport):
    """An HTTP transport with separate connection pools for small and large requests.

    Small requests use TCP_USER_TIMEOUT to detect a dead host quickly. Large requests do not, because they can
    stall while a healthy host is busy.

    Each remote host has its own connection pools. A shared pool would be slow, because httpx scans all
    connections of a pool for every request.
    """

    def __init__(self, context: ssl.SSLContext) -> None:
        self._context = context
        self._pools: dict[_PoolKey, httpx.HTTPTransport] = {}

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Send an HTTP request. Raise httpx.TransportError if the connection fails.

        A GET request is repeated once if the server closes the connection without a reply.
        """
        is_small = int(request.headers.get("content-length", 0)) <= MAX_SMALL_BODY_BYTES
        key = _PoolKey(request.url.netloc, is_small, acts_for_viewer(), KEEP_OPEN_HEADER in request.headers)
        pool = self._pools.get(key)
        if pool is None:
            # With `setdefault`, two threads that get here at the same time use the same pool.
            pool = self._pools.setdefault(key, self._create_pool(key))
        start = time.monotonic()
        try:
            return pool.handle_request(request)
        except httpx.TransportError as error:
            # With TLS, a TCP timeout raises the same error as a connection that the server closed.
            # After DEAD_HOST_TIMEOUT, the host may be dead, so do not repeat the request.
            may_be_dead = time.monotonic() - start >= DEAD_HOST_TIMEOUT
            if request.method != "GET" or may_be_dead or not _was_closed_by_server(error):
                raise
        # A healthy server may close an idle connection just as a request is sent (RFC 9112 section 9.5).
        return pool.handle_request(request)

    def _create_pool(self, key: _PoolKey) -> httpx.HTTPTransport:
        viewer_limit = MAX_SMALL_VIEWER_REQUESTS if key.is_small else MAX_LARGE_VIEWER_REQUESTS
        max_connections = viewer_limit if key.for_viewers else None
        idle_timeout = None if key.stays_open else IDLE_TIMEOUT
        limits = httpx.Limits(max_connections=max_connections, keepalive_expiry=idle_timeout)
        options = WATCHED if key.is_small else KEEPALIVE_OPTIONS
        return httpx.HTTPTransport(self._context, trust_env=False, limits=limits, socket_options=options)

    def close(self) -> None:
        for pool in list(self._pools.values()):
            pool.close()


def _request_headers(peer_request: PeerRequest) -> dict[str, str]:
    """Return the headers of a request, which also name the tenant and the user for which it is sent."""
    headers = {"accept": NDJSON_TYPE, "accept-encoding": "gzip", **peer_request.headers}
    if peer_request.tenant:
        headers[TENANT_HEADER] = peer_request.tenant
    caller = CALLER.get()
    if caller is not None:
        role, token_id = caller.user
        headers[ORIGIN_HEADER] = f"{role.value} {token_id}".strip()
    if is_reading():
        headers[READER_HEADER] = "?1"
    return headers


def _download_body(response: httpx.Response, host: str, deadline: float) -> IO[bytes]:
    """Copy the body, without decompressing it, into a temporary file that is ready for reading."""
    body = cast(IO[bytes], SpooledTemporaryFile(MAX_IN_MEMORY_BYTES))  # noqa: SIM115 - it is the result
    for chunk in response.iter_raw():
        body.write(chunk)
        if body.tell() > MAX_REPLY_BYTES:
            raise HostUnreachable(f"the reply of host '{host}' is too large", "request less data")
        if time.monotonic() > deadline:
            raise HostUnreachable(f"host '{host}' did not finish its reply in time", "request less data")
    body.seek(0)
    return body


def _read_error(response: httpx.Response) -> httpx.Response:
    """Return a copy of an error reply whose body is unpacked, but cut at MAX_ERROR_BYTES."""
    body = bytearray()
    for chunk in response.iter_raw():
        body += chunk
        if len(body) > MAX_ERROR_BYTES:
            break
    headers = response.headers.copy()
    if headers.pop("content-encoding", "") == "gzip":
        with suppress(OSError, EOFError, zlib.error):
            body[:] = gzip.GzipFile(fileobj=BytesIO(body)).read(MAX_ERROR_BYTES)
    return httpx.Response(response.status_code, headers=headers, content=bytes(body))


def _was_closed_by_server(error: httpx.TransportError) -> bool:
    was_reset = find_cause(error, ConnectionResetError) is not None
    return was_reset or isinstance(error, httpx.RemoteProtocolError)


def _unreachable_error(host: str, address: str, error: httpx.TransportError) -> Unreachable:
    remedy = (
        "to check the certificates, run 'vswitchctl pki show' on both hosts"
        if find_cause(error, ssl.SSLError) is not None
        else ""
    )
    return HostUnreachable(
        f"host '{host}' does not reply at address {address}: {_describe_error(error)}", remedy
    )


def _describe_error(error: httpx.TransportError) -> str:
    certificate_error = find_cause(error, ssl.SSLCertVerificationError)
    if certificate_error is not None:
        return f"this host rejected the certificate of the remote host: {certificate_error.verify_message}"
    tls_error = find_cause(error, ssl.SSLError)
    if tls_error is not None:
        return ALERTS.get(tls_error.reason, str(tls_error))
    if isinstance(error, httpx.TimeoutException):
        return "the request timed out"
    if isinstance(error, httpx.RemoteProtocolError):
        return "the connection was closed without a reply"
    os_error = find_cause(error, OSError)
    if os_error is not None:
        return os_error.strerror or str(os_error)
    return str(error)


def _next_page_cursor(response: httpx.Response) -> str | None:
    """Return the cursor of the next page from the response's Link header (RFC 8288), or None."""
    link = response.links.get("next", {}).get("url")
    return None if link is None else parse_qs(urlsplit(link).query)["cursor"][0]
