"""Every combination of options either encrypts, asks for plain text, or is refused."""

import pytest

from vswitchctl.errors import UserError
from vswitchctl.model.views.vms import MigrationRequest
from vswitchctl.vms.migration.encryption import is_encrypted, with_encryption

TLS, TCP = "qemu+tls://hv2/system", "qemu+tcp://hv2/system"


def choose(uri: str, **options: object) -> set[str]:
    request = with_encryption(
        MigrationRequest(to="hv2", **options), is_connection_encrypted=is_encrypted(uri)
    )
    return {name for name in ("tunnelled", "tls") if getattr(request, name)}


@pytest.mark.parametrize(
    ("uri", "options", "chosen"),
    [
        (TLS, {}, {"tunnelled"}),
        ("qemu://hv2/system", {}, {"tunnelled"}),
        ("qemu+ssh://root@hv2/system", {}, {"tunnelled"}),
        (TCP, {}, {"tls"}),
        ("qemu+unix:///system?socket=/run/proxy", {}, {"tls"}),
        ("qemu:///system?socket=/run/proxy", {}, {"tls"}),
        ("an-alias", {}, {"tls"}),
        (TLS, {"tls": True}, {"tls"}),
        (TLS, {"copy_disks": True}, {"tls"}),
        (TLS, {"post_copy": True}, {"tls"}),
        (TLS, {"transfer": "tcp://192.0.2.2"}, {"tls"}),
        (TLS, {"plain": True}, set()),
        (TCP, {"plain": True, "tunnelled": True}, {"tunnelled"}),
    ],
)
def test_the_way_to_encrypt(uri: str, options: dict, chosen: set[str]) -> None:
    assert choose(uri, **options) == chosen


@pytest.mark.parametrize(
    ("uri", "options"),
    [
        (TCP, {"tunnelled": True}),
        (TCP, {"tunnelled": True, "tls": True}),
        (TLS, {"transfer": "rdma://192.0.2.2"}),
        (TLS, {"transfer": "rdma://192.0.2.2", "tls": True}),
    ],
)
def test_plain_text_needs_its_option(uri: str, options: dict) -> None:
    with pytest.raises(UserError, match="add --plain"):
        choose(uri, **options)
