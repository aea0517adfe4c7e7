"""An Open vSwitch on a machine without a daemon: in a network namespace, reached by TLS alone."""

import os
import signal
import subprocess
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from tests.support.commands import run
from tests.support.waiting import until

SCHEMA = "/usr/share/openvswitch/vswitch.ovsschema"
DATABASE = 6640

Key = ec.EllipticCurvePrivateKey


class Authority:
    """Signs certificates for whoever is in the test."""

    def __init__(self, name: str) -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = _named(name)
        self.certificate = self._sign(self._name, self._key, None)

    def issue(self, directory: Path, name: str, address: str) -> Path:
        """ca.crt, host.crt and host.key in a directory."""
        directory.mkdir(parents=True, exist_ok=True)
        key = ec.generate_private_key(ec.SECP256R1())
        pem = serialization.Encoding.PEM
        private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        certificate = self._sign(_named(name), key, address)
        files = {
            "ca.crt": self.certificate.public_bytes(pem),
            "host.crt": certificate.public_bytes(pem),
            "host.key": private,
        }
        for file, content in files.items():
            (directory / file).write_bytes(content)
            (directory / file).chmod(0o600)
        return directory

    def _sign(self, name: x509.Name, key: Key, address: str | None) -> x509.Certificate:
        now = datetime.now(UTC)
        builder = (
            x509.CertificateBuilder()
            .issuer_name(self._name)
            .subject_name(name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - timedelta(hours=1))
            .not_valid_after(now + timedelta(days=1))
            .add_extension(x509.BasicConstraints(ca=address is None, path_length=None), critical=True)
        )
        if address is not None:
            names = x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))])
            builder = builder.add_extension(names, critical=False)
        return builder.sign(self._key, hashes.SHA256())


def _named(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


class RemoteOvs:
    """Its database takes connections by TLS, as `pki` says who it is; `vsctl` and `ofctl` are witnesses."""

    def __init__(self, directory: Path, namespace: str, pki: Path) -> None:
        self.directory, self.namespace, self.pki = directory, namespace, pki
        directory.mkdir()
        self._env = {**os.environ, **dict.fromkeys(("OVS_RUNDIR", "OVS_LOGDIR", "OVS_DBDIR"), str(directory))}
        run("ovsdb-tool", "create", str(directory / "conf.db"), SCHEMA)

    def start(self) -> None:
        """Both daemons, with what was in the database."""
        identity = [f"--{name}={self.pki / file}" for name, file in _SSL.items()]
        remotes = [f"--remote=punix:{self.directory}/db.sock", f"--remote=pssl:{DATABASE}"]
        self._inside("ovsdb-server", *_DAEMON, *remotes, *identity, str(self.directory / "conf.db"))
        self.vsctl("--no-wait", "init")
        self.vsctl("--no-wait", "set-ssl", *(str(self.pki / file) for file in _SSL.values()))
        self._inside("ovs-vswitchd", *_DAEMON, f"unix:{self.directory}/db.sock")

    def signal(self, number: int, *daemons: str) -> None:
        """To the daemons named, else to both; returns once those that die are gone."""
        for daemon in daemons or ("ovs-vswitchd", "ovsdb-server"):
            pid = int((self.directory / f"{daemon}.pid").read_text())
            os.kill(pid, number)
            if number in (signal.SIGKILL, signal.SIGTERM):
                until(lambda pid=pid: not _runs(pid), f"{daemon} is gone")  # type: ignore[misc]

    def vsctl(self, *arguments: str) -> str:
        return run("ovs-vsctl", "--timeout=20", f"--db=unix:{self.directory}/db.sock", *arguments).strip()

    def ofctl(self, *arguments: str) -> str:
        return run("ovs-ofctl", "-O", "OpenFlow14", *arguments, env=self._env)

    def _inside(self, *argv: str) -> None:
        command = ["nsenter", f"--net=/run/netns/{self.namespace}", *argv]
        subprocess.run(command, env=self._env, check=True, timeout=60, capture_output=True)


_DAEMON = ("--detach", "--no-chdir", "--pidfile", "--log-file", "-vconsole:off")
_SSL = {"private-key": "host.key", "certificate": "host.crt", "ca-cert": "ca.crt"}


def _runs(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except FileNotFoundError, ProcessLookupError:
        return False
