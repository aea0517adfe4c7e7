"""Give libvirt and QEMU on each lab host a certificate, so that migrations are encrypted as on real hosts."""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from vswitchctl.pki import authority
from vswitchctl.pki.directory import Directory


def _authority_of(lab: Path) -> Directory:
    return Directory(lab / "libvirt-ca")


def create_authority(lab: Path) -> None:
    """Create the CA in the directory of a lab, unless it exists. Raises UserError."""
    directory = _authority_of(lab)
    if not directory.ca.exists():
        directory.ca_key.unlink(missing_ok=True)  # An interrupted start may have left only the key.
        authority.init(directory)


def files(lab: Path, name: str, address: str) -> dict[str, str]:
    """Return the path and content of a host's certificates and keys, where libvirt looks by default."""
    ca, ca_key = authority.load_ca(_authority_of(lab), (name, address))
    key = ec.generate_private_key(ec.SECP256R1())
    names = x509.SubjectAlternativeName([x509.DNSName(name), x509.IPAddress(ip_address(address))])
    # The certificate limits no key usage. libvirt and QEMU would demand key encipherment, which RFC 8813
    # forbids for such a key (virNetTLSCertCheckKeyUsage in libvirt, and crypto/tlscredsx509.c in QEMU).
    certificate = (
        x509.CertificateBuilder()
        .issuer_name(ca.subject)
        .subject_name(x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)]))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(authority.FIXED_START)
        .not_valid_after(datetime.now(UTC) + timedelta(days=authority.CA_DAYS))
        .add_extension(names, critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .sign(ca_key, hashes.SHA256())
    )
    ca_text = ca.public_bytes(serialization.Encoding.PEM).decode()
    certificate_text = certificate.public_bytes(serialization.Encoding.PEM).decode()
    key_text = authority.serialize_key(key).decode()
    contents = {"etc/pki/CA/cacert.pem": ca_text, "etc/pki/qemu/ca-cert.pem": ca_text}
    for role in ("server", "client"):
        contents[f"etc/pki/libvirt/{role}cert.pem"] = certificate_text
        contents[f"etc/pki/libvirt/private/{role}key.pem"] = key_text
        contents[f"etc/pki/qemu/{role}-cert.pem"] = certificate_text
        contents[f"etc/pki/qemu/{role}-key.pem"] = key_text
    return contents
