"""HTTPS client for the daemons of other hosts, with this host's certificate; fans requests out to all."""

from __future__ import annotations

import gzip
import logging
import socket
import ssl
import time
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from tempfile import SpooledTemporaryFile
from typing import IO, cast
from urllib.parse import parse_qs, urlsplit

import httpx

from vswitchctl.cluster.api_errors import Reply, cause, error_of
from vswitchctl.errors import NotFound, Unreachable, UserError
from vswitchctl.model.state.hosts import FOR_TENANT, Question, StoredHost
from vswitchctl.pki.directory import Directory
from vswitchctl.pki.private_file import check_private
from vswitchctl.pki.reloading import OfFiles
from vswitchctl.time_scale import scaled
from vswitchctl.topology.nearest import one_of

CONNECT_SECONDS = scaled(2.0)
"""Connect timeout: within a site it takes milliseconds; a lost SYN is resent after one second (RFC 6298)."""

WHOLE_SECONDS = scaled(50.0)
"""Timeout of a whole list: less than the 60 s that this daemon's client waits."""

DEAD_SECONDS = scaled(5.0)
"""Timeout of a host that acknowledges nothing: its kernel does so at once, however busy its daemon is."""

PROBED = (
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, max(1, round(DEAD_SECONDS))),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1),
)
WATCHED = (*PROBED, (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, round(DEAD_SECONDS * 1000)))
"""tcp(7): a connection ends when sent data, or a probe while it is silent, was unacknowledged for so long."""

BRIEF = 1 << 15
"""Maximum bytes of a body on a watched connection: every host's kernel takes as much before its daemon reads.
More has to wait for a busy daemon, and tcp(7) counts that like a host that acknowledges nothing."""

IDLE_SECONDS = 4.0
"""How long an idle connection is reused: uvicorn closes it after 5 s."""

AT_ONCE = 64
"""Maximum number of concurrent requests, each with a thread."""

IN_MEMORY = 2**20
"""Maximum bytes of a (compressed) answer in memory; a larger one is spooled to a file."""

LINES = "application/x-ndjson"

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
"""TLS alerts (RFC 8446 section 6.2) by OpenSSL's names."""


Replies = Mapping[str, "Future[Reply]"]
"""Futures by host. `result()` may raise VswitchctlError."""


logging.getLogger("httpx").setLevel(logging.WARNING)  # it logs each request


class Peers:
    """Client for all other hosts. Thread-safe. host: the name of this one."""

    def __init__(
        self,
        host: str,
        hosts: Callable[[], Mapping[str, StoredHost]],
        pki: Directory,
        addressed: Callable[[], Mapping[str, StoredHost]] | None = None,
    ) -> None:
        """hosts: returns all hosts in the intent database. pki: this host's certificate.

        addressed: the same without each host's applied state, and without a wait, as live migration needs it.
        """
        self.host = host
        self._hosts = hosts
        self._addressed = addressed or hosts
        self._pki = pki
        self._http = OfFiles(self._client, (pki.certificate, pki.key, pki.ca))
        self._threads = ThreadPoolExecutor(AT_ONCE, "peers")

    def prepare(self) -> None:
        """Make the client, which takes longer than a request: so the first one need not wait for it."""
        with suppress(UserError):  # the request reports it
            self._http()

    def known(self) -> Mapping[str, StoredHost]:
        """Every host in the database by name, this one included. Raises Unreachable."""
        return self._hosts()

    def ask_all(self, question: Question, hosts: Collection[str] | None = None) -> Replies:
        """Fan a list request out to all other hosts, or these. Raises Unreachable if hosts are unknown."""
        chosen = self._addressed().keys() - {self.host} if hosts is None else hosts
        return {host: self._threads.submit(self.ask, host, question) for host in sorted(chosen)}

    def ask(self, host: str, question: Question) -> Reply:
        """Request a list and read all of it. Raises Unreachable, and errors of the other daemon."""
        until = time.monotonic() + WHOLE_SECONDS + question.seconds
        answer = self.open(host, question)
        try:
            if answer.is_error:
                answer.read()
                raise error_of(answer)
            content = cast(IO[bytes], SpooledTemporaryFile(IN_MEMORY))  # noqa: SIM115 - it is the result
            for piece in answer.iter_raw():
                content.write(piece)
                if time.monotonic() > until:
                    raise Unreachable(f"host '{host}' did not finish its reply in time", "request less data")
        except httpx.TransportError as error:
            raise _unreachable(host, answer.url.netloc.decode(), error) from error
        finally:
            answer.close()
        content.seek(0)
        packed = answer.headers.get("content-encoding") == "gzip"
        return Reply(cast(IO[bytes], gzip.open(content)) if packed else content, _cursor(answer))

    def open(self, host: str, question: Question) -> httpx.Response:
        """Send a request and return the response as a stream, to be closed. Raises NotFound, Unreachable."""
        address = self._address(host)
        headers = {"accept": LINES, "accept-encoding": "gzip", **question.headers}
        if question.tenant:
            headers[FOR_TENANT] = question.tenant
        query = [(name, value) for name, value in question.query if name != "host"]
        try:
            http = self._http()
            request = http.build_request(
                question.method, f"https://{address}{question.path}", params=[*query, ("host", host)],
                headers=headers, content=question.content or None,
                timeout=httpx.Timeout(question.seconds, connect=CONNECT_SECONDS),
                extensions={"sni_hostname": host},  # the certificate must have this name, not the address
            )  # fmt: skip
            return http.send(request, stream=True)
        except UserError as error:
            raise Unreachable(
                f"cannot send a request to host '{host}': {error.message}", error.remedy
            ) from error
        except httpx.TransportError as error:
            raise _unreachable(host, address, error) from error

    def close(self) -> None:
        """Cancel requests that have not started; running ones finish."""
        self._threads.shutdown(wait=False, cancel_futures=True)

    def _address(self, host: str) -> str:
        known = self._addressed()
        if host not in known:
            raise NotFound(
                f"unknown host '{host}'",
                one_of(host, known, "the hosts are:") or "to list the hosts, run: vswitchctl show hosts",
            )
        if not known[host].address:
            raise Unreachable(
                f"host '{host}' does not accept requests from other hosts",
                "set VSWITCHCTL_PEER_LISTEN for the daemon of the remote host",
            )
        return known[host].address

    def _client(self) -> httpx.Client:
        """Raises UserError where this host has no certificate. Open requests of a former client continue."""
        check_private(self._pki.key, "this host's key", "to create the key, run: vswitchctl pki issue")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        try:
            context.load_cert_chain(self._pki.certificate, self._pki.key, password=lambda: b"")
            context.load_verify_locations(self._pki.ca)
        except (ssl.SSLError, OSError) as error:
            raise UserError(
                f"cannot load this host's certificates from the directory {self._pki.path}: {error}",
                "to check the certificates, run: vswitchctl pki show",
            ) from error
        return httpx.Client(transport=Transport(context), trust_env=False)


class Transport(httpx.BaseTransport):
    """Connections that are given up after DEAD_SECONDS, and others for requests with a long body."""

    def __init__(self, context: ssl.SSLContext) -> None:
        limits = httpx.Limits(keepalive_expiry=IDLE_SECONDS)
        self._watched, self._patient = (
            httpx.HTTPTransport(context, trust_env=False, limits=limits, socket_options=options)
            for options in (WATCHED, PROBED)
        )

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Raises httpx.TransportError."""
        is_brief = int(request.headers.get("content-length", 0)) <= BRIEF
        return (self._watched if is_brief else self._patient).handle_request(request)

    def close(self) -> None:
        self._watched.close()
        self._patient.close()


def _unreachable(host: str, address: str, error: httpx.TransportError) -> Unreachable:
    remedy = (
        "to check the certificates, run 'vswitchctl pki show' on both hosts"
        if cause(error, ssl.SSLError) is not None
        else ""
    )
    return Unreachable(f"host '{host}' does not reply at address {address}: {_why(error)}", remedy)


def _why(error: httpx.TransportError) -> str:
    refused = cause(error, ssl.SSLCertVerificationError)
    if refused is not None:
        return f"this host rejected the certificate of the remote host: {refused.verify_message}"
    told = cause(error, ssl.SSLError)
    if told is not None:
        return ALERTS.get(told.reason, str(told))
    if isinstance(error, httpx.TimeoutException):
        return "the request timed out"
    if isinstance(error, httpx.RemoteProtocolError):
        return "the connection was closed without a reply"
    found = cause(error, OSError)
    return str(error) if found is None else found.strerror or str(found)


def _cursor(answer: httpx.Response) -> str | None:
    """The cursor in the Link header to the next page (RFC 8288, pagination)."""
    link = answer.links.get("next", {}).get("url")
    return None if link is None else parse_qs(urlsplit(link).query)["cursor"][0]
