"""Certificate authorities for tests, and certificates of theirs, good and bad."""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from vswitchctl.pki.authority import IssuedCertificate, write_certificate_files

PEM = serialization.Encoding.PEM


class Authority:
    """`.issue(directory, 'hv1', '192.0.2.1')` writes ca.crt, host.crt and host.key there."""

    def __init__(self, name: str = "test authority") -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = _named(name)
        self._certificate = (
            _builder(self._name, self._name, self._key, 10)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .sign(self._key, hashes.SHA256())
        )

    def issue(self, directory: Path, host: str, address: str = "127.0.0.1", days: float = 5) -> Path:
        """days: until it ends; before today where negative."""
        write_certificate_files(directory, self.issued(host, address, days))
        return directory

    def issued(self, host: str, address: str = "127.0.0.1", days: float = 5) -> IssuedCertificate:
        key = ec.generate_private_key(ec.SECP256R1())
        names = x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))])
        certificate = (
            _builder(self._name, _named(host), key, days)
            .add_extension(names, critical=False)
            .sign(self._key, hashes.SHA256())
        )
        private = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        return IssuedCertificate(
            self._certificate.public_bytes(PEM),
            certificate.public_bytes(PEM),
            private,
            (address,),
            certificate.not_valid_after_utc,
        )


def _named(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _builder(
    issuer: x509.Name, subject: x509.Name, key: ec.EllipticCurvePrivateKey, days: float
) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .issuer_name(issuer)
        .subject_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(days=30))
        .not_valid_after(now + timedelta(days=days))
    )
