"""Serve joins and certificate requests over TLS. Only the members run this service."""

import json
import logging
import math
import socket
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any, Final

from pydantic import ValidationError

from vswitchctl.cluster.database.records import Roster
from vswitchctl.errors import Forbidden, VswitchctlError
from vswitchctl.hosts.membership.clocks import NO_CHECK_TIME
from vswitchctl.hosts.membership.credentials import Credentials
from vswitchctl.hosts.membership.issuer import Issuer
from vswitchctl.hosts.membership.messages import (
    JOIN_SERVER_NAME,
    MESSAGE_TIMEOUT,
    Reply,
    Request,
    receive_message,
    send_message,
)
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.http_server.limits import Buckets, Slots, site_of
from vswitchctl.http_server.tls import bind_tcp
from vswitchctl.pki import pem
from vswitchctl.runtime.plurals import counted

LOG = logging.getLogger(__name__)
AUDIT = logging.getLogger("vswitchctl.audit")

MAX_CONNECTIONS: Final = 128
_ALL_CLIENTS: Final = ""
"""`Slots` counts per key, so the limit for all clients together uses this single key."""
MAX_CONNECTIONS_PER_CLIENT: Final = 8
# Each rate counts the events per second for one client address.
MAX_CONNECTION_RATE = 5.0
MAX_CONNECTION_BURST = 50
MAX_JOIN_RATE = 0.1
MAX_JOIN_BURST = 5
MAX_WARNING_RATE = 0.1
MAX_WARNING_BURST = 3

ACCEPT_RETRY_INTERVAL: Final = 1.0


class MembershipServer:
    """Listens until `close` is called, and handles each connection in its own thread."""

    def __init__(
        self,
        address: tuple[str, int],
        store: RosterStore,
        credentials: Credentials,
        on_report: Callable[[], None],
    ) -> None:
        """Start the service, which calls `on_report` after each report of a host. Raises UserError."""
        self._on_report = on_report
        self._store = store
        self._credentials = credentials
        self._issuer = Issuer(store, credentials)
        self._lock = threading.Lock()
        self._all_slots = Slots(MAX_CONNECTIONS)
        self._client_slots = Slots(MAX_CONNECTIONS_PER_CLIENT)
        self._connection_rates = Buckets(MAX_CONNECTION_RATE, MAX_CONNECTION_BURST)
        self._join_rates = Buckets(MAX_JOIN_RATE, MAX_JOIN_BURST)
        self._warning_rates = Buckets(MAX_WARNING_RATE, MAX_WARNING_BURST)
        self._cached_context: tuple[str, ssl.SSLContext] | None = None
        self._closed = threading.Event()
        ip, port = address
        self._listener = bind_tcp(f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}", "peer_listen")
        self._listener.setblocking(True)
        self._thread = threading.Thread(target=self._accept, name="membership service", daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._closed.set()
        self._listener.shutdown(socket.SHUT_RDWR)  # This ends the blocking accept().
        self._thread.join()
        self._listener.close()

    def _accept(self) -> None:
        while not self._closed.is_set():
            try:
                connection, (ip, *_) = self._listener.accept()
            except OSError as error:
                if not self._closed.wait(ACCEPT_RETRY_INTERVAL):
                    LOG.error("the membership service cannot accept connections: %s", error)
                continue
            slots = self._reserve_slots(site_of(ip))
            if slots is None:
                connection.close()
                self._warn(ip, "the client opens too many connections")
            else:
                threading.Thread(target=self._serve, args=(connection, ip, slots), daemon=True).start()

    def _reserve_slots(self, client: str) -> ExitStack | None:
        with self._lock:
            has_room = self._all_slots.free(_ALL_CLIENTS) and self._client_slots.free(client)
            # `take` returns the seconds that the client must wait, which is 0 within the rate limit.
            if not has_room or self._connection_rates.take(client):
                return None
            slots = ExitStack()
            slots.enter_context(self._all_slots.held(_ALL_CLIENTS))
            slots.enter_context(self._client_slots.held(client))
            return slots

    def _serve(self, connection: socket.socket, ip: str, slots: ExitStack) -> None:
        try:
            connection.settimeout(MESSAGE_TIMEOUT)
            if not connection.recv(1, socket.MSG_PEEK):
                return  # The client has only checked that the port is open.
            roster = self._store.read()
            with self._context(roster).wrap_socket(connection, server_side=True) as tls:
                request = Request.model_validate_json(receive_message(tls))
                der = tls.getpeercert(binary_form=True)
                certificate = pem.normalize(ssl.DER_cert_to_PEM_cert(der)) if der else ""
                send_message(tls, self._reply(roster, request, certificate, ip))
        except ValidationError:  # The text of this error could contain the secret of a token.
            self._warn(ip, "the request is malformed")
        except (OSError, VswitchctlError) as error:
            self._warn(ip, str(error))
        finally:
            connection.close()
            with self._lock:
                slots.close()

    def _context(self, roster: Roster) -> ssl.SSLContext:
        """Return a context that accepts the identities of all hosts and the certificates of both CAs."""
        identities = sorted(host.contact.identity for host in roster.hosts.values() if host.contact)
        accepted = "".join((*identities, *(trust.signer for trust in roster.cluster.trust.values())))
        cached = self._cached_context
        # The context is rebuilt if the accepted certificates or this host's identity have changed.
        inputs = accepted + self._credentials.identity_file.read_text()
        if cached is not None:
            cached_inputs, cached_context = cached
            if cached_inputs == inputs:
                return cached_context
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.load_cert_chain(self._credentials.identity_file, self._credentials.identity_key_file)
        context.load_verify_locations(cadata=accepted)
        context.verify_mode = ssl.CERT_OPTIONAL
        context.verify_flags |= NO_CHECK_TIME
        context.sni_callback = self._choose_certificate
        self._cached_context = inputs, context
        return context

    def _choose_certificate(self, connection: Any, server_name: str | None, _: Any) -> None:
        """Present the member certificate instead of the identity to a host that joins."""
        if server_name == JOIN_SERVER_NAME:
            pki = self._credentials.pki["members"]
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(pki.certificate, pki.key)
            connection.context = context

    def _reply(self, roster: Roster, request: Request, certificate: str, ip: str) -> Reply:
        try:
            if request.action == "ca":
                return Reply(ca=roster.cluster.trust["members"].signer, time=time.time())
            if request.action == "sync":
                grant = self._issuer.sync(request, certificate, ip)
                self._on_report()
                return Reply(grant=grant)
            return self._register(request, certificate, ip)
        except VswitchctlError as error:
            if not error.retryable:
                self._warn(ip, error.message)
            return Reply(error=error.message, remedy=error.remedy, retryable=error.retryable)

    def _register(self, request: Request, certificate: str, ip: str) -> Reply:
        """Handle a 'join' or 'adopt' request if the rate limit allows it.

        The result is written to the audit log.
        """
        with self._lock:
            delay = self._join_rates.take(f"{request.action} {site_of(ip)}")
        if delay:
            raise Forbidden(
                f"there were too many attempts to join from {ip}",
                f"try again in {counted(math.ceil(delay), 'second')}",
            )
        attempt = f"cluster {request.action} host={json.dumps(request.host)} from={ip}"
        try:
            if request.action == "join":
                grant = self._issuer.join(request, ip)
            else:
                grant = self._issuer.adopt(request, certificate)
        except VswitchctlError as error:
            AUDIT.warning("%s refused: %s", attempt, error.message)
            return Reply(error=error.message, remedy=error.remedy, retryable=error.retryable)
        AUDIT.info("%s accepted", attempt)
        return Reply(grant=grant)

    def _warn(self, ip: str, reason: str) -> None:
        with self._lock:
            delay = self._warning_rates.take(site_of(ip))
        if not delay:
            LOG.warning("the membership service did not serve a request from %s: %s", ip, reason)
