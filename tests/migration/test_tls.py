"""Memory that QEMU itself encrypts: the one way where qemu.conf has `migrate_tls_force`."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from tests.support.migration.guests import HYPERVISORS, GuestLab

pytestmark = pytest.mark.usefixtures("at_home")

WHERE = "/etc/pki/qemu"
"""Where libvirt has QEMU look for certificates."""


class Authority:
    """Makes certificates as QEMU wants them: docs/system/tls.rst in its source."""

    def __init__(self) -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "memory")])
        self.certificate = self._sign(self._name, self._key, x509.BasicConstraints(True, None))

    def _sign(
        self, subject: x509.Name, key: ec.EllipticCurvePrivateKey, *extensions: x509.ExtensionType
    ) -> bytes:
        now = datetime.now(UTC)
        builder = (
            x509.CertificateBuilder(self._name, subject, key.public_key(), x509.random_serial_number())
            .not_valid_before(now - timedelta(hours=1))
            .not_valid_after(now + timedelta(days=1))
        )
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        return builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)

    def give(self, directory: Path, address: str) -> None:
        """A host what it needs, whichever end of a migration it is."""
        key = ec.generate_private_key(ec.SECP256R1())
        name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, address)])
        names = x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))])
        certificate = self._sign(name, key, names, x509.BasicConstraints(False, None))
        plain = serialization.NoEncryption()
        text = key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, plain
        )
        directory.mkdir(parents=True)
        (directory / "ca-cert.pem").write_bytes(self.certificate)
        for end in ("server", "client"):
            (directory / f"{end}-cert.pem").write_bytes(certificate)
            (directory / f"{end}-key.pem").write_bytes(text)


@pytest.fixture
def certified(hosts: GuestLab) -> Iterator[None]:
    authority, known = Authority(), hosts.status()["hosts"]
    for host in HYPERVISORS:
        authority.give(hosts.machine(host).path(WHERE), known[host]["management"])
    yield
    for host in HYPERVISORS:
        hosts.run(host, "rm", "-r", WHERE)


def test_it_goes_by_the_certificates_of_qemu_and_not_without(
    hosts: GuestLab, request: pytest.FixtureRequest
) -> None:
    command = "vswitchctl", "migrate", "db", "--to", "hv2", "--tls"
    refused = hosts.process("hv1", *command)
    told, _ = refused.communicate(timeout=60)
    assert refused.returncode == 1
    assert "TLS" in told or "x509" in told or "pki" in told, told
    assert hosts.pinged("db", patience=30)
    request.getfixturevalue("certified")
    hosts.run("hv1", *command)
    assert hosts.where("db") == "hv2"
    assert hosts.pinged("db", patience=30)
