"""Create a private certificate authority (CA), and issue and renew host certificates.

A daemon presents its host certificate to other daemons, database servers and TCP clients. The certificate is
valid for both client and server authentication, and its common name identifies the host.

All keys use P-256, because RFC 9325 section 4.5 requires at least the strength of 2048-bit RSA. All files
have mode 0600, but `ca.crt` is not secret, and clients need a copy of that file.
"""

import contextlib
import fcntl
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
from vswitchctl.runtime.disk_faults import write_error
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.settings import Settings
from vswitchctl.shell_words import shell_word


def certificate_facts(settings: Settings) -> Iterator[CertificateFact]:
    """Yield the details of each certificate on this host, such as its names and expiry time.

    This covers the certificates of the CA, the host, the database cluster and the API server. A missing
    certificate is reported only if the settings require it. Raises OSError.
    """
    pki = Directory(settings.pki_dir)
    is_managed = settings.has_joined_cluster
    for fact in _inspect_directory(pki, settings.host, needed=bool(settings.peer_listen)):
        yield replace(fact, is_managed=is_managed)
    for fact in _inspect_directory(pki.members, settings.host):
        yield replace(fact, home=str(pki.members.path), is_managed=is_managed)
    # An identity does not expire, so it is of interest only if it is not valid yet.
    identity = _inspect_certificate(pki.identity)
    if identity.starts > time.time():
        yield replace(identity, is_managed=True)
    if settings.api_listen and settings.api_cert != pki.certificate:
        yield _inspect_certificate(settings.api_cert, key=settings.api_key)


def _inspect_directory(pki: Directory, host: str, *, needed: bool = False) -> Iterator[CertificateFact]:
    if pki.ca.exists():
        yield _inspect_certificate(pki.ca)
    if pki.certificate.exists() or needed:
        fact = _inspect_certificate(pki.certificate, host, pki.key, pki.ca)
        yield replace(fact, authority=pki.ca_key.exists())


def _inspect_certificate(
    path: Path, host: str = "", key: Path | None = None, ca: Path | None = None
) -> CertificateFact:
    try:
        cert = x509.load_pem_x509_certificate(path.read_bytes())
    except FileNotFoundError:
        return CertificateFact(path, host, unknown="the file does not exist")
    except ValueError as error:
        return CertificateFact(path, host, unknown=f"the file is not a valid certificate: {error}")
    return CertificateFact(
        path,
        host,
        unknown="",
        name=common_name(cert),
        names=subject_alt_names(cert),
        expires=cert.not_valid_after_utc.timestamp(),
        key=None if key is None else matches_key(cert, key),
        ca=None if ca is None else _is_signed(cert, ca),
        starts=cert.not_valid_before_utc.timestamp(),
    )


def matches_key(certificate: x509.Certificate, key: Path) -> bool:
    with contextlib.suppress(FileNotFoundError, ValueError, TypeError):
        return load_pem_private_key(key.read_bytes(), None).public_key() == certificate.public_key()
    return False


def _is_signed(certificate: x509.Certificate, ca: Path) -> bool:
    with contextlib.suppress(FileNotFoundError, ValueError, TypeError, InvalidSignature):
        certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(ca.read_bytes()))
        return True
    return False


CA_NAME = "vswitchctl CA"
CA_DAYS = 3650
HOST_CERTIFICATE_DAYS = 397
"""By default, a host certificate is valid for this many days.

The value is based on the maximum lifetime that browsers accept (CA/Browser Forum, Baseline Requirements
6.3.2).
"""

MAX_CLOCK_SKEW = timedelta(hours=1)
"""Certificates are backdated by this amount, so that clients with a slow clock accept them."""

FIXED_START = datetime(1970, 1, 1, tzinfo=UTC)
"""CAs and identities are valid from this date, so that it does not matter when they were created.

A host certificate needs a real start date, because browsers limit the length of its validity period.
"""

LOOPBACK_NAMES = ("localhost", "127.0.0.1", "::1")
"""Every host certificate includes these names, so that a host can connect to itself."""

MAX_COMMON_NAME_LENGTH = 64
"""A common name has at most this many characters (ub-common-name in RFC 5280 appendix A.1)."""

Key = ec.EllipticCurvePrivateKey


class IssuedCertificate(NamedTuple):
    """A newly issued host certificate, with its private key and the CA certificate in PEM format."""

    ca: bytes
    certificate: bytes
    key: bytes
    names: tuple[str, ...]
    expires: datetime

    def files(self) -> dict[str, bytes]:
        """Return the name and content of each file, in the order in which they must be written.

        The key must be written last, because ovsdb-server reloads the certificate only when the key changes.
        Otherwise, the server could keep the old certificate until its next restart.
        """
        return {"ca.crt": self.ca, "host.crt": self.certificate, "host.key": self.key}


def init(directory: Directory, days: int = CA_DAYS) -> datetime:
    """Create a certificate authority (CA), and return the time at which its certificate expires.

    Raises Conflict if a CA already exists, and UserError if the files cannot be written.
    """
    for path in (directory.ca, directory.ca_key):
        if path.exists():
            raise Conflict(
                f"cannot create a CA: the file {path} already exists",
                "to list the certificates of this host, run: vswitchctl pki show",
            )
    key = ec.generate_private_key(ec.SECP256R1())
    ca = sign_ca(key, CA_NAME, days)
    _write_files(
        {directory.ca_key: serialize_key(key), directory.ca: ca.public_bytes(serialization.Encoding.PEM)}
    )
    return ca.not_valid_after_utc


def sign_ca(key: Key, subject: str, days: int) -> x509.Certificate:
    """Create the self-signed certificate of a CA."""
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, subject)])
    return (
        _builder(name, name, key.public_key(), FIXED_START, days)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(key_cert_sign=True, crl_sign=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )


def issue(
    directory: Directory, host: str, addresses: Iterable[str] = (), days: int = HOST_CERTIFICATE_DAYS
) -> IssuedCertificate:
    """Issue a host certificate with a new key, signed by the CA in `directory`.

    `addresses` lists additional DNS names and IP addresses for the certificate. Raises UserError if the CA is
    missing or a name is invalid.
    """
    if not 0 < len(host) <= MAX_COMMON_NAME_LENGTH:
        raise UserError(
            f"the host name '{host}' is empty or too long for a certificate",
            f"use a host name with 1 to {MAX_COMMON_NAME_LENGTH} characters",
        )
    names = without_duplicates((host, *addresses, *LOOPBACK_NAMES))
    ca, ca_key = load_ca(directory, names)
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
    certificate = sign_certificate(ca, ca_key, key.public_key(), host, names, days)
    pem = serialization.Encoding.PEM
    return IssuedCertificate(
        ca=directory.ca.read_bytes(),
        certificate=certificate.public_bytes(pem),
        key=serialize_key(key),
        names=names,
        expires=certificate.not_valid_after_utc,
    )


def rotate(directory: Directory, host: str, days: int = HOST_CERTIFICATE_DAYS) -> IssuedCertificate:
    """Renew this host's certificate, with a new key and the same names. Raises UserError."""
    try:
        old_certificate = x509.load_pem_x509_certificate(directory.certificate.read_bytes())
    except (OSError, ValueError) as error:
        raise UserError(
            (
                f"cannot renew the certificate {directory.certificate}, because the file is unreadable or "
                f"invalid: {error}"
            ),
            "to create a new certificate, run: vswitchctl pki issue --here",
        ) from error
    issued = issue(directory, host, subject_alt_names(old_certificate), days)
    write_certificate_files(directory.path, issued)
    return issued


def write_certificate_files(path: Path, issued: IssuedCertificate) -> None:
    """Write the certificates and the key into the directory `path`.

    Each file is replaced atomically. Raises UserError.
    """
    with replacing_certificate(Directory(path)):
        _write_files({path / name: content for name, content in issued.files().items()})


@contextlib.contextmanager
def replacing_certificate(directory: Directory) -> Iterator[None]:
    """Keep a command from writing a new key while the daemon renews the certificate of the old key.

    The lock is on the CA's key, because the daemon renews nothing in a directory without a readable one.
    """
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):
            lock = stack.enter_context(directory.ca_key.open("rb"))
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def archive(issued: IssuedCertificate) -> bytes:
    """Pack the certificates and the key into a tar archive (POSIX.1-2001) for another host's pki_dir."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for name, content in issued.files().items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            member.mode = 0o600
            member.mtime = int(time.time())
            tar.addfile(member, io.BytesIO(content))
    return packed.getvalue()


def subject_alt_names(certificate: x509.Certificate) -> tuple[str, ...]:
    """Return the DNS names and IP addresses in a certificate's subjectAltName extension."""
    try:
        alt_names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    return tuple(str(name.value) for name in alt_names if isinstance(name, x509.DNSName | x509.IPAddress))


def address_options(host: str, names: Iterable[str]) -> str:
    """Format certificate names as --address options for the command `vswitchctl pki issue HOST`."""
    return "".join(f" --address {shell_word(name)}" for name in names if name not in (host, *LOOPBACK_NAMES))


def common_name(certificate: x509.Certificate) -> str:
    """Return the common name of a certificate's subject, or an empty string if it has no such name."""
    return "".join(
        str(name.value) for name in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    )


def load_ca(directory: Directory, names: Sequence[str]) -> tuple[x509.Certificate, Key]:
    """Load the CA certificate and the CA key, or raise UserError.

    `names` holds the host name and the other names to certify. They are used only to suggest a command in the
    error message.
    """
    remedy = "issue the certificate on the host where the CA was created, or create a CA: vswitchctl pki init"
    # If this host has only the CA certificate, tell the user to go to the host that has the CA key.
    if directory.ca.exists():
        host = names[0]
        flags = address_options(host, names)
        remedy = (
            f"on the host that has the CA key, run 'VSWITCHCTL_PKI_DIR={shell_word(directory.path)} "
            f"vswitchctl pki issue {shell_word(host)}{flags}'. Then copy the archive {host}.tar to host "
            f"{host}, and unpack it into the directory {directory.path}"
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


def sign_certificate(
    ca: x509.Certificate,
    ca_key: Key,
    key: ec.EllipticCurvePublicKey,
    host: str,
    names: Iterable[str],
    days: int,
) -> x509.Certificate:
    """Build and sign a host certificate according to RFC 5280.

    Clients check the subjectAltName (RFC 9525), and vswitchctl's servers check the common name.
    """
    uses = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, host)])
    authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key())
    return (
        _builder(ca.subject, subject, key, datetime.now(UTC) - MAX_CLOCK_SKEW, days)
        .add_extension(x509.SubjectAlternativeName([_parse_alt_name(name) for name in names]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(digital_signature=True), critical=True)
        .add_extension(uses, critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
        .add_extension(authority, critical=False)
        .sign(ca_key, hashes.SHA256())
    )


def _builder(
    issuer: x509.Name, subject: x509.Name, key: ec.EllipticCurvePublicKey, start: datetime, days: int
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .issuer_name(issuer)
        .subject_name(subject)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(datetime.now(UTC) + timedelta(days=days))
    )


USAGES = (
    "digital_signature",
    "content_commitment",
    "key_encipherment",
    "data_encipherment",
    "key_agreement",
    "key_cert_sign",
    "crl_sign",
    "encipher_only",
    "decipher_only",
)
"""RFC 5280 section 4.2.1.3 defines these key usage bits."""


def _usage(**allowed: bool) -> x509.KeyUsage:
    nothing_allowed = dict.fromkeys(USAGES, False)
    return x509.KeyUsage(**(nothing_allowed | allowed))


def _parse_alt_name(name: str) -> x509.GeneralName:
    """Convert an IP address or DNS name to a subjectAltName entry. Raises UserError if it is invalid."""
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        try:
            return x509.DNSName(name)
        except ValueError as error:
            raise UserError(
                f"'{name}' is not a valid IP address or host name", "use only ASCII characters in the name"
            ) from error


def serialize_key(key: Key) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _write_files(files: dict[Path, bytes]) -> None:
    """Write each file atomically with mode 0600. Raises UserError if a write fails."""
    for path, content in files.items():
        try:
            write_private(path, content)
        except OSError as error:
            remedy = "run the command as root, or choose another directory"
            raise write_error(f"cannot write {path}", path, error, remedy) from error
