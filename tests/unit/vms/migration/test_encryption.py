"""Every combination of options either encrypts, asks for plain text, or is refused."""

import json
from contextlib import nullcontext
from types import SimpleNamespace

import httpx
import pytest

from vswitchctl.errors import UserError
from vswitchctl.model.views.inventory import HostView
from vswitchctl.model.views.vms import EvacuationRequest, MigrationRequest
from vswitchctl.vms.migration.encryption import is_encrypted, with_encryption
from vswitchctl.vms.migration.forwarding import RemoteMigrations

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


@pytest.mark.parametrize(
    ("release", "transport", "added"),
    [("0.13.0", "tls", {"tunnelled": True}), ("0.13.0", "tcp", {"tls": True}), ("0.14.0", "tcp", {})],
)
def test_a_source_with_the_previous_release_is_told_to_encrypt(
    release: str, transport: str, added: dict
) -> None:
    sent = []

    def receive(_, request):
        sent.append(json.loads(request.content))
        return httpx.Response(200)

    view = HostView(name="hv2", status="in-sync", libvirt=transport).model_dump_json()
    hosts = {name: SimpleNamespace(version=release) for name in ("hv1", "hv2")}
    store = SimpleNamespace(hosts=lambda: hosts, grant=lambda _: nullcontext("secret"))
    peers = SimpleNamespace(host="hv3", open=receive, ask=lambda *_: SimpleNamespace(lines=lambda: [view]))
    source = RemoteMigrations(store, peers, "hv1")
    list(source.migrate("db", MigrationRequest(to="hv2")))
    list(source.evacuate(EvacuationRequest()))
    assert sent == [{"to": "hv2", **added}, added]
