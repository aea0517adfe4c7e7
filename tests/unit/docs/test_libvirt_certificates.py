"""The commands of the migration guide make a certificate that is valid for both ends of a connection."""

import subprocess
from pathlib import Path

from tests.support.documents import block


def test_the_certificate_is_valid_for_the_address_of_its_host(tmp_path: Path) -> None:
    subprocess.run(["sh", "-ec", block("sh", 'new="openssl req')], cwd=tmp_path, check=True)
    verify = "openssl", "verify", "-CAfile", "cacert.pem", "-verify_ip", "192.0.2.1"
    for purpose in ("sslserver", "sslclient"):
        subprocess.run([*verify, "-purpose", purpose, "hv1.pem"], cwd=tmp_path, check=True)
