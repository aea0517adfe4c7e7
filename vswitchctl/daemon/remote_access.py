"""Make the daemon of this host accept remote users, and describe how they reach it."""

import os
import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from vswitchctl import config_file
from vswitchctl.daemon import launch
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.hosts.membership.setup import OUTSIDE_ADDRESSES, check_own_address, source_address
from vswitchctl.http_server.tls import TlsFiles, bind_tcp, parse_address, peer_address
from vswitchctl.pki import authority
from vswitchctl.pki.directory import Directory
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings, make_private

DEFAULT_PORT: Final = 8443
HANDSHAKE_TIMEOUT: Final = scaled(5.0)


class Listener(NamedTuple):
    ip: IPv4Address | IPv6Address
    port: int

    @classmethod
    def parse(cls, text: str) -> Listener:
        _, ip, port = parse_address(text)
        return cls(ip_address(ip), port)

    def __str__(self) -> str:
        return f"{_in_url(str(self.ip))}:{self.port}"

    def accepts(self, other: Listener) -> bool:
        is_wildcard = self.ip.is_unspecified and self.ip.version == other.ip.version
        return self.port == other.port and (is_wildcard or self.ip == other.ip)


class Access(NamedTuple):
    """What a remote user needs to know. The CA is None if the site has its own certificate."""

    url: str
    fingerprint: str
    ca_file: Path | None
    ca_fingerprint: str | None


@dataclass(frozen=True)
class AccessPlan:
    """The changes after which the daemon accepts users on `listener`."""

    settings: Settings
    listener: Listener
    creates_ca: bool
    issues_certificate: bool
    adds_listener: bool
    restarts: bool

    def steps(self) -> Iterator[str]:
        """Describe the changes for the user."""
        if self.creates_ca:
            yield f"create a certificate authority (CA) in {self.settings.pki_dir}"
        if self.issues_certificate:
            yield f"issue a certificate of this host for the address {self.listener.ip}"
        if self.adds_listener:
            file = config_file.path()
            saved = f"in {file}" if file else "until the daemon is stopped"
            addresses = str(self.listener)
            existing = self.settings.api_addresses
            if existing:
                addresses += f", in addition to {' and '.join(existing)}"
            yield f"accept HTTPS requests with a token on {addresses} (the setting api_listen, {saved})"
        if self.restarts:
            yield "restart the daemon, which does not interrupt traffic"


def plan_access(settings: Settings, address: str | None) -> AccessPlan:
    """Find out what is missing for remote access, without changing anything. Raise UserError."""
    configured = [Listener.parse(text) for text in settings.api_addresses]
    listener = _choose_listener(settings, configured, address)
    check_own_address(listener.ip, "give an address of this host with --address")
    adds_listener = not any(existing.accepts(listener) for existing in configured)
    if adds_listener:
        bind_tcp(str(listener)).close()  # A daemon whose port is taken would not start again.
    pki = Directory(settings.pki_dir)
    # The members of a cluster renew their certificates themselves, and would undo a change.
    may_issue = settings.api_cert == pki.certificate and not settings.has_joined_cluster
    creates_ca = may_issue and not any(path.exists() for path in (pki.ca, pki.ca_key, pki.certificate))
    can_add_address = may_issue and pki.ca_key.exists()
    issues_certificate = creates_ca or (can_add_address and str(listener.ip) not in _host_names(pki))
    if not issues_certificate:
        # Loading the existing certificate raises UserError if the daemon could not use it.
        TlsFiles("api_listen", settings.api_cert, settings.api_key).context()
    restarts = adds_listener or not _is_listening(listener)
    if restarts:
        launch.check_can_restart(settings, to_save=["api_listen"] if adds_listener else [])
    return AccessPlan(
        settings=settings,
        listener=listener,
        creates_ca=creates_ca,
        issues_certificate=issues_certificate,
        adds_listener=adds_listener,
        restarts=restarts,
    )


def enable_access(plan: AccessPlan) -> Access:
    """Carry out a plan, and check that the daemon presents its certificate. Raise UserError."""
    settings = plan.settings
    pki = Directory(plan.settings.pki_dir)
    if plan.creates_ca:
        make_private(pki.path)
        authority.init(pki)
    if plan.issues_certificate:
        issued = authority.issue(pki, settings.host, (*_host_names(pki), str(plan.listener.ip)))
        authority.write_certificate_files(pki.path, issued)
    if plan.adds_listener:
        try:
            _restart_with(settings, " ".join((*settings.api_addresses, str(plan.listener))))
        except VswitchctlError:
            _restart_with(settings, settings.api_listen)  # Go back to the previous listen addresses.
            raise
    elif plan.restarts:
        launch.restart(settings, lambda _: None)
    return _describe(settings, plan.listener)


def _restart_with(settings: Settings, api_listen: str) -> None:
    config_file.save({"api_listen": api_listen}, os.environ)
    launch.restart(settings.model_copy(update={"api_listen": api_listen}), lambda _: None)


def _choose_listener(settings: Settings, configured: list[Listener], address: str | None) -> Listener:
    """Prefer the given address, then one that the daemon listens on, and then the host's main address."""
    reachable_first = sorted(configured, key=lambda listener: listener.ip.is_loopback)
    existing = reachable_first[0] if reachable_first else None
    port = DEFAULT_PORT if existing is None else existing.port
    if address is None:
        if existing is not None and not existing.ip.is_unspecified:
            return existing
        peer_ip = ""
        if settings.peer_listen:
            _, peer_ip, _ = parse_address(peer_address(settings.peer_listen))
        address = peer_ip or source_address(OUTSIDE_ADDRESSES)
    try:
        listener = Listener(ip_address(address), port)
    except ValueError:
        try:
            listener = Listener.parse(address)
        except UserError as error:
            raise UserError(
                f"--address: '{address}' is not an IP address", "use the form 192.0.2.1 or 192.0.2.1:8443"
            ) from error
    if listener.ip.is_unspecified or not listener.port:
        raise UserError(
            f"a client cannot connect to {listener}", "give a specific address and port with --address"
        )
    return listener


def _host_names(pki: Directory) -> tuple[str, ...]:
    return authority.subject_alt_names(_read_certificate(pki.certificate)) if pki.certificate.exists() else ()


def _read_certificate(path: Path) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificate(path.read_bytes())
    except ValueError as error:
        raise UserError(
            f"the file {path} is not a valid certificate", "restore or delete the file"
        ) from error


def _fetch_certificate(listener: Listener) -> x509.Certificate:
    text = ssl.get_server_certificate((str(listener.ip), listener.port), timeout=HANDSHAKE_TIMEOUT)
    return x509.load_pem_x509_certificate(text.encode())


def _is_listening(listener: Listener) -> bool:
    try:
        _fetch_certificate(listener)
    except OSError:
        return False
    return True


def _describe(settings: Settings, listener: Listener) -> Access:
    certificate = _read_certificate(settings.api_cert)
    pki = Directory(settings.pki_dir)
    try:
        presented = _fetch_certificate(listener)
    except OSError as error:
        raise UserError(
            f"the daemon does not accept connections on {listener}: {error}",
            "check the firewall of this host, and run: vswitchctl doctor",
        ) from error
    if presented != certificate:
        raise UserError(
            f"the server on {listener} does not present the certificate {settings.api_cert}",
            "to make the daemon load its settings, run: vswitchctl restart",
        )
    short_host_name = settings.host.partition(".")[0]
    name = _name_in(certificate, listener).replace("*", short_host_name)  # The name may be a wildcard.
    url = f"https://{_in_url(name)}:{listener.port}"
    if settings.api_cert != pki.certificate:
        return Access(url, _fingerprint(certificate), ca_file=None, ca_fingerprint=None)
    return Access(url, _fingerprint(certificate), pki.ca, _fingerprint(_read_certificate(pki.ca)))


def _name_in(certificate: x509.Certificate, listener: Listener) -> str:
    """Return the name under which a client accepts the certificate, preferably the listener's address."""
    names = authority.subject_alt_names(certificate)
    if str(listener.ip) in names:
        return str(listener.ip)
    # An IP address other than the listener's would not lead to the listener.
    for name in names:
        is_address = ":" in name or name.replace(".", "").isdecimal()
        if not is_address and name not in authority.LOOPBACK_NAMES:
            return name
    return str(listener.ip)


def _in_url(name: str) -> str:
    return f"[{name}]" if ":" in name else name


def _fingerprint(certificate: x509.Certificate) -> str:
    return certificate.fingerprint(hashes.SHA256()).hex(":").upper()
