"""Authorize the requests of hosts, and issue their certificates. This code runs on the members."""

import hmac
import time
from datetime import UTC, datetime

from vswitchctl.cluster.database.records import HostRecord, Location, Roster
from vswitchctl.errors import Conflict, Forbidden, UserError
from vswitchctl.hosts.membership import decisions
from vswitchctl.hosts.membership.credentials import Credentials
from vswitchctl.hosts.membership.join_token import digest
from vswitchctl.hosts.membership.messages import Grant, Request
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.pki import authority, pem


class Issuer:
    """Replies to requests. A refusal raises UserError, and a temporary failure raises RetryableError."""

    def __init__(self, store: RosterStore, credentials: Credentials) -> None:
        self._store = store
        self._credentials = credentials

    def join(self, request: Request, source_ip: str) -> Grant:
        """Register a host that has a token."""
        self._store.check_quorum()
        return self._grant(self._store.update(lambda roster: _join(roster, request, source_ip)), request)

    def adopt(self, request: Request, client_certificate: str) -> Grant:
        """Register a host that has a certificate from `pki issue`."""
        roster = self._store.update(lambda roster: _adopt(roster, request, client_certificate))
        return self._grant(roster, request)

    def sync(self, request: Request, client_certificate: str, source_ip: str) -> Grant:
        """Store the state that a registered host reports, and return the host's credentials.

        A member without a quorum also replies, because the quorum may depend on a renewed certificate.
        """
        has_quorum = self._store.has_quorum()

        def store_report(roster: Roster) -> Roster:
            host = roster.hosts.get(request.host)
            if host is None or host.contact is None or host.contact.identity != client_certificate:
                raise Forbidden(f"the client certificate is not the identity of host '{request.host}'")
            if not has_quorum or host.removed:
                return roster
            roster = _with_report(roster, request)
            if request.location is None:
                return roster
            _check_location(roster, request.location, source_ip)
            return decisions.move_host(roster, request.host, request.location)

        return self._grant(self._store.update(store_report), request).changed(is_current=has_quorum)

    def _grant(self, roster: Roster, request: Request) -> Grant:
        cluster = roster.cluster
        host = roster.hosts[request.host]
        if host.removed:
            return Grant(cluster=cluster, is_removed=True)
        # Only a 'sync' request receives CA keys. A repeated 'join' request does not prove that the client has
        # the private key of the identity.
        is_member = request.action == "sync" and request.host in cluster.members
        certificates = {}
        for kind, public_key in request.public_keys.items():
            if kind == "hosts" or is_member:
                ca = cluster.trust[kind].signer
                ca_key = self._credentials.ca_key(ca)
                certificates[kind] = pem.issue(ca, ca_key, public_key, request.host, host.names)
        ca_keys = {
            pem.fingerprint(ca): self._credentials.ca_key(ca) for ca in cluster.signing_cas if is_member
        }
        backdated = {
            ca: pem.backdate(ca, self._credentials.ca_key(ca))
            for ca in cluster.signing_cas
            if not pem.has_started(ca)
        }
        location = roster.contacts[request.host].location
        return Grant(
            cluster=cluster,
            certificates=certificates,
            ca_keys=ca_keys,
            backdated=backdated,
            location=location,
        )


def _join(roster: Roster, request: Request, source_ip: str) -> Roster:
    name = request.host
    invitation = roster.invitations.get(request.host)
    remedy = f"to get a new token, run on a member: vswitchctl cluster invite {name}"
    if invitation is None or not hmac.compare_digest(invitation.digest, digest(request.secret)):
        raise Forbidden("the token is wrong, or its invitation was replaced or withdrawn", remedy)
    keys_digest = digest(request.model_dump_json(include={"contact", "public_keys"}))
    # A used token is valid only for an identical request, which a host sends if the reply was lost.
    if invitation.used_by and (invitation.used_by != keys_digest or name not in roster.contacts):
        raise Forbidden("the token has already been used", remedy)
    if invitation.expires <= time.time():
        expiry = datetime.fromtimestamp(invitation.expires, UTC)
        raise Forbidden(f"the token expired at {expiry:%Y-%m-%d %H:%M:%S} UTC", remedy)
    if invitation.used_by:
        return roster
    _check_location(roster, request.contact.location if request.contact else None, source_ip)
    roster = _register(roster, request, HostRecord(names=(source_ip,), eligible=invitation.eligible))
    return roster.with_invitation(name, invitation.changed(used_by=keys_digest))


def _check_location(roster: Roster, location: Location | None, source_ip: str) -> None:
    """Check that a host may have a certificate for the address that it claims."""
    if location is None or str(location.ip) != source_ip or location.database_ip is not None:
        raise Forbidden(
            f"the request came from {source_ip}, which is not the address that the host wants to use",
            "choose an address that the members can reach without NAT",
        )
    decisions.check_former_address(roster, source_ip)


def _adopt(roster: Roster, request: Request, certificate: str) -> Roster:
    name = request.host
    trust = roster.cluster.trust
    is_member = _is_certificate_of(certificate, name, trust["members"].signer)
    is_host = _is_certificate_of(certificate, name, trust["hosts"].signer)
    # The TLS handshake has not checked the dates.
    if not (is_member or is_host) or not pem.is_valid_now(certificate):
        raise Forbidden(f"the client certificate is not a current certificate of host '{name}'")
    # A removed member can sign certificates for any name until the rotation has ended.
    if name in roster.hosts or roster.cluster.rotation:
        raise Forbidden(f"host '{name}' needs an invitation")
    roster = _register(roster, request, HostRecord(names=_certified_names(roster, request)))
    return roster.with_member(name) if is_member else roster


def _register(roster: Roster, request: Request, host: HostRecord) -> Roster:
    if request.contact is None:
        raise UserError("the request does not contain the identity of the host")
    pem.check_identity(request.contact.identity, request.host)
    for name, contact in roster.contacts.items():
        if name == request.host or contact.location.ip == request.contact.location.ip:
            raise Conflict(
                f"the cluster already has the host '{name}' with the address {contact.location.ip}",
                f"if that host no longer exists, run on a member: vswitchctl cluster remove {name}",
            )
    return roster.with_host(request.host, host.changed(contact=request.contact))


def _with_report(roster: Roster, request: Request) -> Roster:
    name = request.host
    host = roster.hosts[request.host]
    host = host.changed(
        step=min(request.step, roster.cluster.step), serving=request.serving, needs_announcement=False
    )
    if not roster.cluster.rotation:
        names = dict.fromkeys((*host.names, *_certified_names(roster, request)))
        host = host.changed(names=tuple(text for text in names if text not in host.former_ips))
    if request.resigned and name in roster.cluster.members:
        roster = roster.without_member(name)
        host = host.changed(eligible=False)
    roster = roster.with_host(name, host)
    return _with_identity(roster, name, request.identity) if request.identity else roster


def _with_identity(roster: Roster, name: str, identity: str) -> Roster:
    contact = roster.contacts[name]
    pem.check_identity(identity, name)
    if not pem.have_same_key(identity, contact.identity):
        raise Forbidden(f"the new identity of host '{name}' does not have the key of its old identity")
    return roster.with_contact(name, contact.changed(identity=identity))


def _certified_names(roster: Roster, request: Request) -> tuple[str, ...]:
    """Return the names in the host's certificate, which the operator may have chosen with `pki issue`."""
    if not _is_certificate_of(request.certificate, request.host, roster.cluster.trust["hosts"].signer):
        return ()
    return authority.subject_alt_names(pem.load(request.certificate))


def _is_certificate_of(certificate: str, host: str, ca: str) -> bool:
    return pem.is_issued_by(certificate, ca) and authority.common_name(pem.load(certificate)) == host
