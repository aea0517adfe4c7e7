"""Private certificate authority: create it, issue and rotate a certificate for each host.

Daemons show theirs to each other, to databases and to TCP clients; it is valid for both sides of a
connection. The subject's common name identifies the host. Keys are P-256 (RFC 9325 section 4.5 requires at
least the strength of 2048-bit RSA). All files have mode 0600; clients need `ca.crt`, which is no secret.
"""

from __future__ import annotations

import contextlib
import io
import tarfile
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from vswitchctl.errors import Conflict, UserError
from vswitchctl.model.state.host_facts import CertificateFact
from vswitchctl.pki.directory import Directory
from vswitchctl.pki.private_file import check_private, write_private
from vswitchctl.settings import Settings


def certificate_facts(settings: Settings) -> Iterator[CertificateFact]:
    """Facts of the certificates of the authority, this host, its database member, and api_listen.

    Missing ones that are not needed are left out. Raises OSError.
    """
    pki = Directory(settings.pki_dir)
    yield from _facts(pki, settings.host, needed=bool(settings.peer_listen))
    for fact in _facts(pki.members, settings.host):
        yield replace(fact, home=str(pki.members.path))
    if settings.api_listen and settings.api_cert != pki.certificate:
        yield _fact(settings.api_cert, key=settings.api_key)


def _facts(pki: Directory, host: str, *, needed: bool = False) -> Iterator[CertificateFact]:
    if pki.ca.exists():
        yield _fact(pki.ca)
    if pki.certificate.exists() or needed:
        fact = _fact(pki.certificate, host, pki.key, pki.ca)
        yield replace(fact, authority=pki.ca_key.exists())


def _fact(path: Path, host: str = "", key: Path | None = None, ca: Path | None = None) -> CertificateFact:
    try:
        found = x509.load_pem_x509_certificate(path.read_bytes())
    except FileNotFoundError:
        return CertificateFact(path, host, "the file does not exist")
    except ValueError as error:
        return CertificateFact(path, host, f"the file is not a valid certificate: {error}")
    return CertificateFact(
        path, host, "", common_name(found), names_of(found), found.not_valid_after_utc.timestamp(),
        None if key is None else _is_of_key(found, key), None if ca is None else _is_signed(found, ca),
    )  # fmt: skip


def _is_of_key(certificate: x509.Certificate, key: Path) -> bool:
    with contextlib.suppress(FileNotFoundError, ValueError, TypeError):
        return load_pem_private_key(key.read_bytes(), None).public_key() == certificate.public_key()
    return False


def _is_signed(certificate: x509.Certificate, ca: Path) -> bool:
    with contextlib.suppress(FileNotFoundError, ValueError, TypeError, InvalidSignature):
        certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(ca.read_bytes()))
        return True
    return False


CA_DAYS = 3650
DAYS = 397
"""Validity of a host's certificate: browsers' maximum (CA/Browser Forum, Baseline Requirements 6.3.2)."""

SLACK = timedelta(hours=1)
"""How far the start of validity is in the past, for clients with a slow clock."""

LOCAL = ("localhost", "127.0.0.1", "::1")
"""Names in each certificate, for connections of a host to itself."""

COMMON_NAME_MAX = 64
"""Maximum number of characters: RFC 5280 appendix A.1, ub-common-name."""

Key = ec.EllipticCurvePrivateKey


class Issued(NamedTuple):
    """An issued certificate, with the content of the host's files. expires: of the certificate."""

    ca: bytes
    certificate: bytes
    key: bytes
    names: tuple[str, ...]
    expires: datetime

    def files(self) -> dict[str, bytes]:
        """File name -> content, in the order in which they have to be written: the key last.

        ovsdb-server reloads the certificate only with a new key. If it read the new key before its
        certificate was written, it would use the old certificate until a restart.
        """
        return {"ca.crt": self.ca, "host.crt": self.certificate, "host.key": self.key}


def init(directory: Directory, days: int = CA_DAYS) -> datetime:
    """Create an authority; returns the end of its validity. Raises Conflict if one exists, UserError."""
    for path in (directory.ca, directory.ca_key):
        if path.exists():
            raise Conflict(
                f"cannot create a CA: the file {path} already exists",
                "to list the certificates of this host, run: vswitchctl pki show",
            )
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "vswitchctl CA")])
    ca = (
        _builder(name, name, key.public_key(), days)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(key_cert_sign=True, crl_sign=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    _write({directory.ca_key: _private(key), directory.ca: ca.public_bytes(serialization.Encoding.PEM)})
    return ca.not_valid_after_utc


def issue(directory: Directory, host: str, addresses: Iterable[str] = (), days: int = DAYS) -> Issued:
    """Issue a certificate with a new key for a host, signed by the authority of this directory.

    addresses: further names and IP addresses. Raises UserError without an authority, and for invalid names.
    """
    if not 0 < len(host) <= COMMON_NAME_MAX:
        raise UserError(
            f"the host name '{host}' is empty or too long for a certificate",
            f"use a host name with 1 to {COMMON_NAME_MAX} characters",
        )
    names = tuple(dict.fromkeys((host, *addresses, *LOCAL)))
    ca, ca_key = _authority(directory, names)
    expires = datetime.now(UTC) + timedelta(days=days)
    if expires > ca.not_valid_after_utc:
        raise UserError(
            (
                f"the CA certificate {directory.ca} expires on {ca.not_valid_after_utc:%Y-%m-%d}, before "
                "the new certificate would expire"
            ),
            (
                "use a smaller value for --days, or set VSWITCHCTL_PKI_DIR to another directory and create "
                "a new CA"
            ),
        )
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = _certificate(ca, ca_key, key, host, names, days)
    pem = serialization.Encoding.PEM
    return Issued(
        ca.public_bytes(pem), certificate.public_bytes(pem), _private(key), names,
        certificate.not_valid_after_utc,
    )  # fmt: skip


def rotate(directory: Directory, host: str, days: int = DAYS) -> Issued:
    """Renew this host's certificate, with a new key and the same names. Raises UserError."""
    try:
        before = x509.load_pem_x509_certificate(directory.certificate.read_bytes())
    except (OSError, ValueError) as error:
        raise UserError(
            (
                f"cannot renew the certificate {directory.certificate}, because the file is unreadable or "
                f"invalid: {error}"
            ),
            "to create a new certificate, run: vswitchctl pki issue --here",
        ) from error
    issued = issue(directory, host, names_of(before), days)
    place(directory.path, issued)
    return issued


def place(path: Path, issued: Issued) -> None:
    """Write the files into a directory, each atomically. Raises UserError."""
    _write({path / name: content for name, content in issued.files().items()})


def archive(issued: Issued) -> bytes:
    """The files as a tar archive (POSIX.1-2001), to unpack in the other host's pki_dir."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for name, content in issued.files().items():
            member = tarfile.TarInfo(name)
            member.size, member.mode, member.mtime = len(content), 0o600, int(time.time())
            tar.addfile(member, io.BytesIO(content))
    return packed.getvalue()


def names_of(certificate: x509.Certificate) -> tuple[str, ...]:
    """The names and addresses in its subjectAltName."""
    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    return tuple(str(one.value) for one in found if isinstance(one, x509.DNSName | x509.IPAddress))


def address_options(host: str, names: Iterable[str]) -> str:
    """Options with which `vswitchctl pki issue HOST` makes a certificate with these names."""
    return "".join(f" --address {name}" for name in names if name not in (host, *LOCAL))


def common_name(certificate: x509.Certificate) -> str:
    """The common name of its subject, '' where there is none."""
    return "".join(str(one.value) for one in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME))


def _authority(directory: Directory, names: Sequence[str]) -> tuple[x509.Certificate, Key]:
    """names: of the certificate to issue, the host's first. Raises UserError."""
    remedy = "issue the certificate on the host where the CA was created, or create a CA: vswitchctl pki init"
    if directory.ca.exists():  # of an authority elsewhere, beside which none is made
        host, more = names[0], address_options(names[0], names)
        remedy = (
            f"on the host that has the CA key, run 'VSWITCHCTL_PKI_DIR={directory.path} vswitchctl pki "
            f"issue {host}{more}'. Then copy the archive {host}.tar to host {host}, and unpack it into the "
            f"directory {directory.path}"
        )
    check_private(directory.ca_key, "the CA key", remedy)
    try:
        key = serialization.load_pem_private_key(directory.ca_key.read_bytes(), None)
        ca = x509.load_pem_x509_certificate(directory.ca.read_bytes())
    except (OSError, ValueError, TypeError) as error:
        raise UserError(
            f"cannot read the CA certificate {directory.ca} or the CA key {directory.ca_key}: {error}",
            "restore the CA certificate and the CA key from a backup",
        ) from error
    if not isinstance(key, ec.EllipticCurvePrivateKey) or ca.public_key() != key.public_key():
        raise UserError(
            f"the key {directory.ca_key} does not match the CA certificate {directory.ca}",
            "restore the CA certificate and the CA key from a backup",
        )
    return ca, key


def _certificate(
    ca: x509.Certificate, ca_key: Key, key: Key, host: str, names: Iterable[str], days: int
) -> x509.Certificate:
    """A certificate by RFC 5280. Clients check subjectAltName (RFC 9525), our servers the common name."""
    uses = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, host)])
    authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key())
    return (
        _builder(ca.subject, subject, key.public_key(), days)
        .add_extension(x509.SubjectAlternativeName([_general(name) for name in names]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(digital_signature=True), critical=True)
        .add_extension(uses, critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(authority, critical=False)
        .sign(ca_key, hashes.SHA256())
    )


def _builder(
    issuer: x509.Name, subject: x509.Name, key: ec.EllipticCurvePublicKey, days: int
) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .issuer_name(issuer)
        .subject_name(subject)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - SLACK)
        .not_valid_after(now + timedelta(days=days))
    )


USAGES = (
    *("digital_signature", "content_commitment", "key_encipherment", "data_encipherment", "key_agreement"),
    *("key_cert_sign", "crl_sign", "encipher_only", "decipher_only"),
)
"""RFC 5280 section 4.2.1.3."""


def _usage(**allowed: bool) -> x509.KeyUsage:
    return x509.KeyUsage(**{**dict.fromkeys(USAGES, False), **allowed})


def _general(name: str) -> x509.GeneralName:
    """Raises UserError."""
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        try:
            return x509.DNSName(name)
        except ValueError as error:
            raise UserError(
                f"'{name}' is not a valid IP address or host name", "use only ASCII characters in the name"
            ) from error


def _private(key: Key) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _write(files: dict[Path, bytes]) -> None:
    """Raises UserError."""
    try:
        for path, content in files.items():
            write_private(path, content)
    except OSError as error:
        raise UserError(
            f"{error.filename}: {error.strerror}", "run the command as root, or choose another directory"
        ) from error
