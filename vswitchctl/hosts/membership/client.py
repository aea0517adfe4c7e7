"""Send requests to the membership service of a member."""

import socket
import ssl
from pathlib import Path

from pydantic import ValidationError

from vswitchctl.cluster.database.members import CONNECT_TIMEOUT
from vswitchctl.cluster.database.records import Contact
from vswitchctl.errors import Forbidden, Unreachable
from vswitchctl.hosts.membership.clocks import NO_CHECK_TIME, check_clock
from vswitchctl.hosts.membership.join_token import JoinToken
from vswitchctl.hosts.membership.messages import (
    JOIN_SERVER_NAME,
    Grant,
    Reply,
    Request,
    receive_message,
    send_message,
)
from vswitchctl.pki import pem


def request_grant(
    member: Contact, request: Request, certificate: Path, key: Path, source_ip: str = ""
) -> Grant:
    """Send a request to a member whose identity is known. Raises Forbidden, Unreachable and OSError."""
    context = _context(trusted_ca=None)
    context.load_cert_chain(certificate, key, password=lambda: b"")
    return _grant_of(_exchange(member.location.service, context, request, source_ip, member.identity))


def request_join(token: JoinToken, request: Request, source_ip: str) -> Grant:
    """Send a join request to the first member that presents a certificate from the token's CA.

    No other server receives the secret. Raises Forbidden, Unreachable, and UserError if the clocks differ.
    """
    failures = []
    has_other_ca = False
    for service in token.services:
        try:
            ca_request = Request(action="ca", host=token.host)
            # The reply is not authenticated, so trust only the certificate whose fingerprint is checked.
            reply = _exchange(service, _context(trusted_ca=None), ca_request, source_ip)
            ca = pem.normalize(reply.ca)
            if pem.fingerprint(ca) == token.fingerprint:
                if reply.time is not None:
                    check_clock(service[0], reply.time)
                return _grant_of(_exchange(service, _context(ca), request, source_ip))
            has_other_ca = True
        except Unreachable as error:
            failures.append(error.message)
    if has_other_ca:
        raise Forbidden(
            "the cluster's CA does not have the fingerprint in the token. Either the token belongs to "
            "another cluster, or the CA was replaced after the invitation",
            f"to get a new token, run on a member: vswitchctl cluster invite {token.host}",
        )
    raise Unreachable(
        f"cannot join the cluster, because the request failed on every member: {'; '.join(failures)}",
        "check that the daemons of the members are running and that no firewall blocks the port",
    )


def _context(trusted_ca: str | None) -> ssl.SSLContext:
    """Create a context that accepts one CA. With None, the context does not verify the server."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # Only members have a certificate that `trusted_ca` verifies.
    if trusted_ca is None:
        context.verify_mode = ssl.CERT_NONE
    else:
        context.load_verify_locations(cadata=trusted_ca)
        context.verify_flags |= NO_CHECK_TIME
    return context


def _exchange(
    service: tuple[str, int],
    context: ssl.SSLContext,
    request: Request,
    source_ip: str = "",
    identity: str = "",
) -> Reply:
    """Send a request and return the reply. With `identity`, the server must have the key of that identity."""
    server_name = JOIN_SERVER_NAME if request.action == "join" else None
    ip, port = service
    member = f"{ip} port {port}"
    try:
        with (
            socket.create_connection(service, CONNECT_TIMEOUT, (source_ip, 0)) as connection,
            context.wrap_socket(connection, server_hostname=server_name) as tls,
        ):
            presented = ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True) or b"")
            # Compare only the keys, because the member may have renewed its identity.
            if identity and not pem.have_same_key(presented, identity):
                raise Unreachable(f"{member}: the server does not have the identity of the member")
            send_message(tls, request)
            reply = Reply.model_validate_json(receive_message(tls))
    except OSError as error:
        raise Unreachable(f"{member}: {error.strerror or error}") from error
    except ValidationError:  # The text of this error could contain a CA key.
        raise Unreachable(f"{member}: the reply is malformed") from None
    if reply.retryable:
        raise Unreachable(f"{member}: {reply.error}", reply.remedy)
    if reply.error:
        raise Forbidden(f"the cluster refused this host: {reply.error}", reply.remedy)
    return reply


def _grant_of(reply: Reply) -> Grant:
    if reply.grant is None:
        raise Unreachable("the reply of a member contains no certificate")
    return reply.grant
