"""Create a cluster on this host, or join this host to a cluster. The caller restarts the daemon."""

import os
import re
import socket
from collections.abc import Callable
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path

from vswitchctl import config_file, durable
from vswitchctl.cluster.daemons.ports import is_absent
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.cluster.database.records import ClusterRecord, Contact, HostRecord, Roster, Trust
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.errors import Conflict, UserError
from vswitchctl.hosts.membership.client import request_join
from vswitchctl.hosts.membership.credentials import Credentials, read_if_present
from vswitchctl.hosts.membership.database_role import DatabaseRole, configured_location
from vswitchctl.hosts.membership.join_token import JoinToken
from vswitchctl.hosts.membership.messages import Request
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.model.document.value_types import NAME
from vswitchctl.pki import authority, pem
from vswitchctl.settings import Settings, make_private

OUTSIDE_ADDRESSES = ("203.0.113.1", "2001:db8::1")
"""These documentation addresses (RFC 5737, RFC 3849) select the default route. No packet is sent to them."""

SAVED_SETTINGS = ("host", "peer_listen")
"""The settings that the `cluster` commands write into the configuration file."""

_DISCARD_PORT = 9  # RFC 863.


def check_host_name(name: str) -> None:
    """Raise UserError if a host name is invalid.

    A name must not look like an IP address, because a certificate would store the name as an IP address.
    """
    if not re.fullmatch(NAME, name) or len(name) > 63 or re.fullmatch(r"\d+(\.\d+){3}", name):
        raise UserError(
            f"'{name}' is not a valid host name",
            "use at most 63 letters, digits, dots, hyphens and underscores, and do not use an IP address",
        )


def create_cluster(settings: Settings, address: str | None) -> Settings:
    """Create a cluster, or convert a cluster that the `db` commands created. Return the new settings."""
    check_host_name(settings.host)
    credentials = Credentials(settings.pki_dir)
    role = DatabaseRole(settings)
    store = RosterStore(settings)
    _check_has_no_cluster(settings, credentials, role, store)
    _check_ca_keys(credentials, role)
    settings = _choose_address(settings, address, OUTSIDE_ADDRESSES)
    role = DatabaseRole(settings)  # The role must use the chosen address.
    save_settings(settings)
    if not role.is_member:
        _create_database(settings, credentials, store)
    trust = {kind: _adopt_ca(credentials, pki.ca, pki.ca_key) for kind, pki in credentials.pki.items()}
    contact = Contact(location=role.location(), identity=credentials.identity(settings.host))
    host = HostRecord(contact=contact, names=(str(contact.location.ip),))
    roster = Roster(ClusterRecord(members={}, trust=trust), {settings.host: host})
    cluster = store.create(roster.with_member(settings.host)).cluster
    credentials.save_record(cluster)
    role.become_member(cluster)
    return settings


def _check_has_no_cluster(
    settings: Settings, credentials: Credentials, role: DatabaseRole, store: RosterStore
) -> None:
    """Raise Conflict if this host belongs to a cluster, or still has the state of one."""
    if credentials.removal_mark.exists():
        raise Conflict(
            "this host still has the state of the cluster from which it was removed",
            "join that cluster again, or delete the host's networks and state: vswitchctl down --purge",
        )
    if role.is_member:
        Embedded(settings).up_intent()
        store.check_quorum()
        has_cluster = store.exists()
    else:
        has_cluster = _uses_other_hosts(settings)
    if has_cluster:
        raise Conflict(
            "this host already belongs to a cluster",
            "to add or replace a host, run on a member: vswitchctl cluster invite NAME. To change the "
            "address of this host, run: vswitchctl cluster set-address ADDRESS",
        )


def _adopt_ca(credentials: Credentials, certificate: Path, key: Path) -> Trust:
    """Save the key of an existing CA, and return a record that trusts only this CA."""
    ca = pem.normalize(certificate.read_text())
    credentials.add_ca_key(ca, key.read_text())
    return Trust(accepted=(ca,), signer=ca)


def _uses_other_hosts(settings: Settings) -> bool:
    saved = Credentials(settings.pki_dir).saved_record()
    has_other_members = saved is not None and bool(saved.members.keys() - {settings.host})
    return has_other_members or settings.database_remote() != settings.private_intent_remote


def _check_ca_keys(credentials: Credentials, role: DatabaseRole) -> None:
    """Raise UserError unless this host has the private key of each CA."""
    for pki in credentials.pki.values():
        if not role.is_member and not pki.ca.exists():
            continue  # A host without a database cluster needs no CA yet.
        if pki.ca.exists() and authority.matches_key(pem.load(pki.ca.read_text()), pki.ca_key):
            continue
        if role.is_member:
            remedy = (
                "run the command on the host where you ran 'pki init' and 'db init', or restore the CA key"
            )
        else:
            remedy = f"restore the key, or delete the directory {pki.path} to start with a new CA"
        raise UserError(
            f"cannot manage the certificates, because {pki.ca_key} is missing or is not the CA's key", remedy
        )


def _create_database(settings: Settings, credentials: Credentials, store: RosterStore) -> None:
    pki = credentials.pki["hosts"]
    location = configured_location(settings)
    if not pki.ca.exists():
        authority.init(pki)
    certificate = read_if_present(pki.certificate)
    names = authority.subject_alt_names(pem.load(certificate)) if certificate else ()
    ca_days_left = max(1, pem.days_left(pki.ca.read_text()))
    days = min(authority.HOST_CERTIFICATE_DAYS, ca_days_left)
    issued = authority.issue(pki, settings.host, (*names, str(location.ip)), days)
    authority.write_certificate_files(pki.path, issued)
    Cluster(settings).init(location.raft)
    store.clear()


def join_cluster(
    settings: Settings,
    token: JoinToken,
    address: str | None,
    *,
    replace: bool,
    stop_daemon: Callable[[], object],
) -> Settings:
    """Register this host with a member, and return the new settings.

    The host's certificates and database change only after a member has accepted the token.
    """
    _check_can_join(settings, token, replace)
    settings = settings.model_copy(update={"host": token.host})
    settings = _choose_address(settings, address, tuple(ip for ip, _ in token.services))
    credentials = Credentials(settings.pki_dir)
    location = configured_location(settings)
    # The new keys are kept after a failure, because a retry with the same token must use the same keys.
    draft = Credentials(settings.pki_dir, credentials.directory.with_suffix(".new"))
    request = Request(
        action="join",
        host=token.host,
        secret=token.secret,
        contact=Contact(location=location, identity=draft.identity(token.host)),
        public_keys=draft.public_keys(),
    )
    grant = request_join(token, request, str(location.ip))
    draft.check_grant(grant, replace=True)

    # The member has accepted the token, so replace the database and the credentials of this host.
    save_settings(settings)
    stop_daemon()
    DatabaseRole(settings).abandon_database(grant.cluster)
    credentials.delete_member_secrets()
    draft.install(grant, replace=True)
    draft.save_record(grant.cluster)
    durable.delete(credentials.directory)
    durable.rename(draft.directory, credentials.directory)
    return settings


def _check_can_join(settings: Settings, token: JoinToken, replace: bool) -> None:
    credentials = Credentials(settings.pki_dir)
    if "host" in settings.model_fields_set and settings.host != token.host:
        raise UserError(
            f"the token is for host '{token.host}', but the setting 'host' names this host '{settings.host}'",
            f"correct the setting, or run on a member: vswitchctl cluster invite {settings.host}",
        )
    if replace or credentials.removal_mark.exists():
        return
    if not Embedded(settings).intent_is_private:
        raise Conflict(
            "this host already belongs to a cluster",
            "remove the host from that cluster with 'vswitchctl cluster remove', and then add --replace. To "
            "change only its address, run: vswitchctl cluster set-address ADDRESS",
        )
    topologies = sorted(Cluster(settings).own_topologies())
    if topologies:
        raise Conflict(
            f"joining would delete the topologies of this host: {', '.join(topologies)}",
            "add --replace to delete the topologies, or create the cluster on this host instead",
        )
    if credentials.pki["hosts"].ca_key.exists():
        raise Conflict(
            f"joining would delete the CA key {credentials.pki['hosts'].ca_key}",
            "save the key if you still need it, and add --replace",
        )


def _choose_address(settings: Settings, address: str | None, destinations: tuple[str, ...]) -> Settings:
    """Return settings in which `peer_listen` is an address of this host.

    This function also creates the directories that the settings specify.
    """
    chosen = address or settings.peer_listen or source_address(destinations)
    settings = settings.model_copy(update={"peer_listen": chosen})
    if address:
        remedy = "give an address of this host with --address"
    else:
        remedy = "the address comes from the setting peer_listen. Give the current address with --address"
    check_own_address(configured_location(settings).ip, remedy)
    settings.make_directories()
    make_private(settings.pki_dir)
    return settings


def check_own_address(ip: IPv4Address | IPv6Address, remedy: str) -> None:
    """Raise UserError with this remedy unless the host has the address."""
    if is_absent(str(ip)):
        raise UserError(f"this host does not have the address {ip}", remedy)


def source_address(destinations: tuple[str, ...]) -> str:
    """Return the local IP address that this host uses to reach one of the destinations.

    No packet is sent, because connecting a UDP socket only selects a route (see udp(7)).
    """
    for destination in destinations:
        family = socket.AF_INET6 if ip_address(destination).version == 6 else socket.AF_INET
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((destination, _DISCARD_PORT))
            return str(probe.getsockname()[0])
    raise UserError(
        "cannot choose an address for this host, because the host has no suitable route",
        "give the address at which other computers reach this host with --address",
    )


def save_settings(settings: Settings) -> None:
    config_file.save({name: getattr(settings, name) for name in SAVED_SETTINGS}, os.environ)
