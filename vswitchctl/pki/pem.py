"""Create and inspect certificates and keys as PEM text, the form in which the hosts exchange them."""

import secrets
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from vswitchctl.errors import UserError
from vswitchctl.pki import authority

PEM: Final = serialization.Encoding.PEM

NO_EXPIRY: Final = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
"""RFC 5280 section 4.1.2.5 defines this date for a certificate that does not expire."""

_DAMAGED = (
    ValueError,
    TypeError,
    KeyError,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)
"""The errors of a damaged certificate. The library parses most fields only when they are first read."""

_NOT_A_CA: Final = x509.BasicConstraints(ca=False, path_length=None)


def create_key() -> str:
    return authority.serialize_key(ec.generate_private_key(ec.SECP256R1())).decode()


def public_key(key: str) -> str:
    """Return the public key that belongs to a private key."""
    key_format = serialization.PublicFormat.SubjectPublicKeyInfo
    return _load_key(key).public_key().public_bytes(PEM, key_format).decode()


def create_ca(key: str) -> str:
    """Create a CA certificate with a unique name, by which a server can tell the CA from its predecessor."""
    name = f"{authority.CA_NAME} {secrets.token_hex(8)}"
    return authority.sign_ca(_load_key(key), name, authority.CA_DAYS).public_bytes(PEM).decode()


def issue(
    ca: str,
    ca_key: str,
    host_key: str,
    host: str,
    names: Iterable[str],
    days: int = authority.HOST_CERTIFICATE_DAYS,
) -> str:
    """Issue a host certificate for the public key `host_key`. Raises UserError if the key is invalid."""
    try:
        key = serialization.load_pem_public_key(host_key.encode())
    except (ValueError, UnsupportedAlgorithm) as error:
        raise UserError(f"host '{host}' sent an invalid public key") from error
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise UserError(f"host '{host}' sent a public key that does not use the curve P-256")
    unique_names = dict.fromkeys((host, *names, *authority.LOOPBACK_NAMES))
    certificate = authority.sign_certificate(load(ca), _load_key(ca_key), key, host, unique_names, days)
    return certificate.public_bytes(PEM).decode()


def create_identity(key: str, host: str) -> str:
    """Create the self-signed certificate by which the members recognize a host without any CA."""
    private_key = _load_key(key)
    name = _identity_name(host)
    builder = (
        x509.CertificateBuilder()
        .issuer_name(name)
        .subject_name(name)
        .public_key(private_key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(authority.FIXED_START)
        .not_valid_after(NO_EXPIRY)
        .add_extension(_NOT_A_CA, critical=True)
    )
    return builder.sign(private_key, hashes.SHA256()).public_bytes(PEM).decode()


def backdate(ca: str, key: str) -> str:
    """Sign a CA certificate again with a start date in the past. All other fields stay the same.

    The result verifies the same certificates as the original, because it has the same name and key.
    """
    original = load(ca)
    private_key = _load_key(key)
    builder = (
        x509.CertificateBuilder()
        .issuer_name(original.issuer)
        .subject_name(original.subject)
        .public_key(private_key.public_key())
        .serial_number(original.serial_number)
        .not_valid_before(authority.FIXED_START)
        .not_valid_after(original.not_valid_after_utc)
    )
    for extension in original.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    return builder.sign(private_key, hashes.SHA256()).public_bytes(PEM).decode()


def check_identity(identity: str, host: str) -> None:
    """Raise UserError unless `identity` is one certificate that names the host and is not a CA."""
    certificate = load(identity)
    try:
        is_valid = (
            normalize(identity) == identity  # The text contains nothing but the certificate.
            and certificate.subject == _identity_name(host)
            and [extension.value for extension in certificate.extensions] == [_NOT_A_CA]
            and is_issued_by(identity, ca=identity)  # It is self-signed.
        )
    except _DAMAGED:
        is_valid = False
    if not is_valid:
        raise UserError(f"host '{host}' sent an invalid identity certificate")


def load(certificate: str) -> x509.Certificate:
    """Parse the first certificate in a text. Raises UserError."""
    try:
        return x509.load_pem_x509_certificate(certificate.encode())
    except _DAMAGED as error:
        raise UserError(f"a certificate is invalid: {error}") from error


def normalize(certificate: str) -> str:
    """Return only the first certificate in a text, in a form that can be compared. Raises UserError."""
    return load(certificate).public_bytes(PEM).decode()


def fingerprint(certificate: str) -> str:
    return load(certificate).fingerprint(hashes.SHA256()).hex()


def days_left(certificate: str) -> int:
    return (load(certificate).not_valid_after_utc - datetime.now(UTC)).days


def has_started(certificate: str) -> bool:
    return load(certificate).not_valid_before_utc <= datetime.now(UTC)


def is_valid_now(certificate: str) -> bool:
    return has_started(certificate) and days_left(certificate) >= 0


def have_same_key(certificate: str, other: str) -> bool:
    """Check whether two certificates have the same public key. A damaged certificate matches none."""
    try:
        return load(certificate).public_key() == load(other).public_key()
    except (UserError, *_DAMAGED):
        return False


def have_same_content(bundle: str, other: str) -> bool:
    """Check whether two lists of certificates differ at most in their signatures, which are random."""
    try:
        return _signed_parts(bundle) == _signed_parts(other)
    except _DAMAGED:
        return False


def _signed_parts(bundle: str) -> list[bytes]:
    """Return each certificate of a bundle without its signature."""
    certificates = x509.load_pem_x509_certificates(bundle.encode())
    return [certificate.tbs_certificate_bytes for certificate in certificates]


def is_issued_by(certificate: str, ca: str) -> bool:
    try:
        load(certificate).verify_directly_issued_by(load(ca))
    except (UserError, InvalidSignature, *_DAMAGED):
        return False
    return True


def _identity_name(host: str) -> x509.Name:
    unit = x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, "vswitchctl identity")
    return x509.Name([unit, x509.NameAttribute(NameOID.COMMON_NAME, host)])


def _load_key(key: str) -> authority.Key:
    private_key = serialization.load_pem_private_key(key.encode(), password=None)
    if not isinstance(private_key, ec.EllipticCurvePrivateKey):
        raise UserError("a private key is not an elliptic curve key")
    return private_key
