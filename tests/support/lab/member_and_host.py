"""A lab with the database member hv1 and the ordinary host hv2."""

import json
from collections.abc import Iterator

import pytest

from tests.support.lab.labs import Lab
from tests.support.samples.encrypted_site import encrypted_site
from vswitchctl.intent.reports.migration_grants import GRANT_HEADER, GrantedRequest

PKI = "/var/lib/vswitchctl/pki"


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    file = tmp_path_factory.mktemp("remote") / "site.json"
    file.write_text(json.dumps(encrypted_site(encryption="none")))
    with Lab(file).running() as lab:
        yield lab


def status_of(lab: Lab, request: GrantedRequest, secret: str = "") -> int:
    """Send a request with the sender's host certificate, and return the HTTP status."""
    status = lab.run(
        request.sender,
        "curl",
        "-sS",
        "--noproxy",
        "*",
        "-o",
        "/dev/null",
        "-w",
        "%{http_code}",
        "--cacert",
        f"{PKI}/ca.crt",
        "--cert",
        f"{PKI}/host.crt",
        "--key",
        f"{PKI}/host.key",
        "-H",
        f"{GRANT_HEADER}: {secret}",
        "--json",
        json.dumps({"to": request.sender}),
        "-X",
        request.method,
        f"https://{request.recipient}:6644{request.path}",
    )
    return int(status)
