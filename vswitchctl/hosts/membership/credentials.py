"""Store this host's keys and certificates, and its copy of the cluster record. Methods may raise OSError."""

from pathlib import Path
from typing import Final

from vswitchctl import durable
from vswitchctl.cluster.database.known_members import KnownMembers
from vswitchctl.cluster.database.records import CA_KINDS, CaKind, ClusterRecord
from vswitchctl.errors import Unreachable
from vswitchctl.hosts.membership.clocks import check_dates
from vswitchctl.hosts.membership.messages import Grant
from vswitchctl.pki import authority, pem
from vswitchctl.pki.directory import IDENTITY_FILE, Directory
from vswitchctl.pki.private_file import write_private
from vswitchctl.pki.reloading import REPLACING
from vswitchctl.pki.text_keys import retain_cluster_key

RENEWAL_DAYS: Final = authority.HOST_CERTIFICATE_DAYS // 3
"""A certificate is renewed when it expires in fewer than this many days."""


class Credentials:
    """Manages the certificates and keys in `pki_dir`.

    The attribute `directory` is the directory for the files that only the `cluster` commands use.
    """

    def __init__(self, pki_dir: Path, directory: Path | None = None) -> None:
        hosts = Directory(pki_dir)
        self.pki: dict[CaKind, Directory] = {"hosts": hosts, "members": hosts.members}
        self.directory = directory or hosts.cluster
        self.identity_file = self.directory / IDENTITY_FILE
        self.identity_key_file = self.directory / "identity.key"
        self.removal_mark = self.directory / "removed"
        self.known_members = KnownMembers(self.directory)
        self._ca_keys = self.directory / "ca-keys"

    def identity(self, host: str) -> str:
        """Return this host's identity certificate, after creating it if necessary."""
        identity = read_if_present(self.identity_file)
        if not identity or authority.common_name(pem.load(identity)) != host:
            identity = pem.create_identity(self._key("identity"), host)
            write_if_changed(self.identity_file, identity)
        return identity

    def draft_identity(self, host: str) -> Path | None:
        """Return the file of the replacement for an identity that is not valid yet, or None."""
        draft = self.identity_file.with_suffix(".new")
        identity = read_if_present(self.identity_file)
        if identity and not draft.exists() and not pem.has_started(identity):
            write_if_changed(draft, pem.create_identity(self._key("identity"), host))
        return draft if draft.exists() else None

    def public_keys(self) -> dict[CaKind, str]:
        return {kind: pem.public_key(self._key(kind)) for kind in CA_KINDS}

    def _key(self, name: str) -> str:
        """Return a private key that this host has created. A key from `pki issue` is never returned."""
        file = self.directory / f"{name}.key"
        if not file.exists():
            write_if_changed(file, pem.create_key())
        return file.read_text()

    def saved_record(self) -> ClusterRecord | None:
        """Return the cluster record that this host has applied last. Raises UserError."""
        return self.known_members.record()

    def save_record(self, cluster: ClusterRecord) -> None:
        """Save the cluster record, and delete the CA keys and the hints that it has made obsolete."""
        previous = self.saved_record()
        write_if_changed(self.known_members.record_file, cluster.model_dump_json())
        hints = self.known_members.hints()
        # A hint is a newer address of a member. It is kept until the member's record changes or agrees.
        unconfirmed = {}
        for name, member in cluster.members.items():
            has_other_address = name in hints and hints[name] != member.location.ip
            if has_other_address and previous and previous.members.get(name) == member:
                unconfirmed[name] = hints[name]
        if unconfirmed != hints:
            self.known_members.save_hints(unconfirmed)
        if previous:
            for ca in previous.signing_cas - cluster.signing_cas:
                durable.delete(self._ca_key_file(ca))

    def ca_key(self, ca: str) -> str:
        """Return the key of a CA. Raises Unreachable if this host has not received the key."""
        key = read_if_present(self._ca_key_file(ca))
        if key:
            return key
        raise Unreachable("the member has not received the current CA keys yet", "try again")

    def add_ca_key(self, ca: str, key: str) -> None:
        write_if_changed(self._ca_key_file(ca), key)

    def create_ca(self) -> str:
        """Create a CA, store its key, and return its certificate."""
        key = pem.create_key()
        ca = pem.create_ca(key)
        self.add_ca_key(ca, key)
        return ca

    def _ca_key_file(self, ca: str) -> Path:
        return self._ca_keys / f"{pem.fingerprint(ca)}.key"

    def check_grant(self, grant: Grant, *, replace: bool = False) -> None:
        """Raise UserError if `install` would write a certificate that is not valid by this host's clock."""
        for kind, certificate in grant.certificates.items():
            pki = self.pki[kind]
            bundle = grant.ca_bundle(kind)
            if replace or _needs_renewal(pki, grant, kind):
                check_dates(certificate, "the new certificate of this host")
            if not pem.have_same_content(read_if_present(pki.ca), bundle):
                check_dates(bundle, "the certificate of the CA")

    def install(self, grant: Grant, *, replace: bool = False) -> list[Path]:
        """Write the files of a grant, and return the paths of the renewed certificates.

        An existing certificate is replaced only if it expires soon, is not valid yet, is not from the signing
        CA, does not match its key or lacks the host's address. With `replace`, it is always replaced.
        """
        if grant.ca_keys:
            for ca in grant.cluster.signing_cas:
                self.add_ca_key(ca, grant.ca_keys[pem.fingerprint(ca)])
        retain_cluster_key(self.pki["members"])
        renewed = []
        for kind, certificate in grant.certificates.items():
            pki = self.pki[kind]
            trust = grant.cluster.trust[kind]
            installed_bundle = read_if_present(pki.ca)
            bundle = grant.ca_bundle(kind)
            if not pem.have_same_content(installed_bundle, bundle):
                write_private(pki.ca, bundle.encode())
            if grant.ca_keys:
                write_if_changed(pki.ca_key, self.ca_key(trust.signer))
            if replace or _needs_renewal(pki, grant, kind):
                with REPLACING:
                    write_private(pki.certificate, certificate.encode())
                    # ovsdb-server reloads a certificate only after the time stamp of the key has changed too
                    # (stream_ssl_set_key_and_cert in lib/stream-ssl.c).
                    write_private(pki.key, self._key(kind).encode())
                renewed.append(pki.certificate)
        return renewed

    def delete_member_secrets(self) -> None:
        """Delete the CA keys and the member certificate."""
        for path in (self._ca_keys, self.pki["members"].path, self.pki["hosts"].ca_key):
            durable.delete(path)


def _needs_renewal(pki: Directory, grant: Grant, kind: CaKind) -> bool:
    certificate = read_if_present(pki.certificate)
    return (
        not pem.is_issued_by(certificate, grant.cluster.trust[kind].signer)
        or not pem.has_started(certificate)
        or pem.days_left(certificate) < RENEWAL_DAYS
        or not authority.matches_key(pem.load(certificate), pki.key)
        or (kind == "hosts" and _has_new_address(grant, certificate))
    )


def _has_new_address(grant: Grant, certificate: str) -> bool:
    old_names = authority.subject_alt_names(pem.load(certificate))
    new_names = authority.subject_alt_names(pem.load(grant.certificates["hosts"]))
    if not grant.location:
        return False
    return any(ip in new_names and ip not in old_names for ip in map(str, grant.location.ips))


def read_if_present(file: Path) -> str:
    try:
        return file.read_text()
    except FileNotFoundError:
        return ""


def write_if_changed(file: Path, text: str) -> None:
    if read_if_present(file) != text:
        write_private(file, text.encode())
