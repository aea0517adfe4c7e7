"""The API by TCP: TLS and a token, or nothing."""

import asyncio
import contextlib
import os
import socket
import ssl
import threading
import time
from pathlib import Path

import httpx
import pytest

from tests.support.api.memory_tokens import MemoryTokens
from tests.support.api.served_api import DEADLINE, document, new_app
from tests.support.api.served_tls import ServedTls, host_files, served_tls, tls_api
from vswitchctl.api.middleware.sessions import Sessions
from vswitchctl.api.server import ApiServer, Tcp
from vswitchctl.cli import ui
from vswitchctl.errors import Conflict, UserError
from vswitchctl.http_server.peer import Peer
from vswitchctl.http_server.tls import TlsFiles, bind_tcp, parse_address
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.model.views.tokens import NewToken, Role
from vswitchctl.pki import authority
from vswitchctl.pki.tokens import TokenService

CUT = httpx.RemoteProtocolError, httpx.ReadError
"""What a client hears of a stream that does not come to its own end."""


def events(operation: str) -> str:
    """A stream that would end in good order, after a while."""
    return f"/operations/{operation}/events?wait={DEADLINE}"


api = tls_api


@pytest.fixture
def files(short_tmp: Path) -> authority.Directory:
    return host_files(short_tmp / "pki")


def bind(directory: Path, files: authority.Directory, address: str = "127.0.0.1:0") -> ApiServer:
    tcp = Tcp([address], TlsFiles("api_listen", files.certificate, files.key))
    return ApiServer(new_app(), directory / "api.sock", tcp=[tcp])


def test_a_token_opens_what_the_unix_socket_opens_to_root(api: ServedTls) -> None:
    with api.client(api.secret()) as http, api.root() as root:
        assert http.get("/hosts").json() == root.get("/hosts").json()


def test_the_same_by_ipv6() -> None:
    with served_tls(listen="[::1]:0") as api:
        answer = httpx.get(
            f"https://[::1]:{api.address[1]}/api/v1/hosts",
            headers={"Authorization": f"Bearer {api.secret()}"},
            verify=api.context(),
        )
    assert answer.status_code == 200


def test_no_token_is_401_and_says_how_to_have_one(api: ServedTls) -> None:
    with api.client() as http:
        answer = http.get("/hosts")
    assert answer.status_code == 401
    assert answer.headers["www-authenticate"] == 'Bearer realm="vswitchctl"'
    assert answer.headers["content-type"] == "application/problem+json"
    assert "vswitchctl token create" in answer.json()["remedy"]


@pytest.mark.parametrize(
    "authorization",
    [
        "Bearer", "Bearer vsc_", "Bearer vsc__", "Bearer vsc_0_0", "Basic {id}", "Bearer {id}",
        "Bearer {secret}x", "Bearer {half}", "Bearer {bare}", "{secret}", "Bearer {secret} {secret}",
        "Bearer \xff\xfe",
    ],
)  # fmt: skip
def test_what_is_not_quite_a_token_is_none(api: ServedTls, authorization: str) -> None:
    secret = api.secret(Role.ADMIN)
    text = authorization.format(
        id=secret.split("_")[1], secret=secret, half=secret[:-1], bare=secret.removeprefix("vsc_")
    )
    with api.client() as http:
        answer = http.get("/hosts", headers={"Authorization": text.encode("latin-1")})
    assert answer.status_code == 401
    assert 'error="invalid_token"' in answer.headers["www-authenticate"]


def test_two_tokens_at_once_are_none(api: ServedTls) -> None:
    secret = api.secret()
    headers = [("Authorization", f"Bearer {secret}")] * 2
    with api.client() as http:
        assert http.get("/hosts", headers=headers).status_code == 401


def test_a_revoked_token_is_refused_from_its_next_call_on(api: ServedTls) -> None:
    made = api.secret()
    with api.client(made) as http, api.root() as root:
        assert http.get("/hosts").status_code == 200
        assert root.delete(f"/tokens/{made.split('_')[1]}").status_code == 204
        assert http.get("/hosts").status_code == 401


def test_an_expired_token_is_refused() -> None:
    passed = [0]
    with served_tls() as api:
        api.tokens._clock = lambda: time.time() + passed[0]
        with api.client(api.secret(lifetime=60)) as http:
            assert http.get("/hosts").status_code == 200
            passed[0] = 60
            assert http.get("/hosts").status_code == 401


def test_a_stream_ends_when_its_token_is_revoked(api: ServedTls) -> None:
    api.service.gate.clear()
    secret = api.secret(Role.OPERATOR)
    with api.client(secret) as http:
        operation = http.put("/topologies/pair", json=document()).json()
        with http.stream("GET", events(operation["id"])) as answer:
            lines = answer.iter_lines()
            next(lines)
            api.tokens.revoke(secret.split("_")[1])
            # The operation goes on, so nothing but the token ends this. The end is no orderly one.
            with pytest.raises(CUT):
                list(lines)


def test_a_stream_ends_when_its_token_expires(api: ServedTls) -> None:
    api.service.gate.clear()
    with api.root() as root:
        operation = root.put("/topologies/pair", json=document()).json()
    with (
        api.client(api.secret(lifetime=2)) as http,
        http.stream("GET", events(operation["id"])) as answer,
        pytest.raises(CUT),
    ):
        list(answer.iter_lines())


def test_a_stream_ends_when_the_clock_is_set_past_its_expiry(api: ServedTls) -> None:
    with api.client(api.secret(lifetime=3600)) as http, http.stream("GET", "/events") as answer:
        api.tokens._clock = lambda: time.time() + 3600
        api.service.journal.record(NewEvent(EventKind.OPERATION_ENDED, "after the expiry"))
        with pytest.raises(CUT):
            for line in answer.iter_lines():
                assert "after the expiry" not in line


def test_a_revocation_ends_a_stream_after_an_abandoned_request(
    api: ServedTls, caplog: pytest.LogCaptureFixture
) -> None:
    is_waiting = threading.Event()
    may_reply = threading.Event()

    def lines(*_: object) -> tuple[()]:
        is_waiting.set()
        may_reply.wait(DEADLINE)
        return ()

    api.service.acl_log.lines = lines
    secret = api.secret()
    request = f"GET /api/v1/acls/log HTTP/1.1\r\nHost: test\r\nAuthorization: Bearer {secret}\r\n\r\n"
    with api.context().wrap_socket(
        socket.create_connection(api.address), server_hostname="127.0.0.1"
    ) as gone:
        gone.sendall(request.encode())
        assert is_waiting.wait(DEADLINE)
        gone.unwrap()
    try:
        with api.client(secret) as http, http.stream("GET", "/events") as answer:
            api.tokens.revoke(secret.split("_")[1])
            with pytest.raises(CUT):
                list(answer.iter_lines())
            assert http.get("/hosts").status_code == 401  # By now, the server has tried to abort both.
    finally:
        may_reply.set()
    assert "Exception in callback" not in caplog.text


def test_a_connection_that_cannot_be_aborted_does_not_spare_the_others() -> None:
    tokens = TokenService(MemoryTokens())
    made = tokens.create(NewToken(role=Role.VIEWER))
    caller = tokens.known(made.secret)
    assert caller is not None

    def fail() -> None:
        raise OSError("the transport is broken")

    async def revoke() -> None:
        sessions = Sessions(tokens)
        aborted = asyncio.Event()
        with sessions.entered(caller, Peer(abort=fail)), sessions.entered(caller, Peer(abort=aborted.set)):
            tokens.revoke(made.id)
            await asyncio.wait_for(aborted.wait(), DEADLINE)

    asyncio.run(revoke())


def test_another_authority_vouches_for_nobody(api: ServedTls, short_tmp: Path) -> None:
    context = ssl.create_default_context(cafile=host_files(short_tmp).ca)
    with pytest.raises(httpx.ConnectError, match="CERTIFICATE_VERIFY_FAILED"):
        httpx.get(f"{api.url}/api/v1/hosts", verify=context)


def test_a_name_that_is_not_in_the_certificate_is_refused_by_clients(api: ServedTls) -> None:
    with (
        socket.create_connection(api.address, DEADLINE) as plain,
        pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"),
    ):
        api.context().wrap_socket(plain, server_hostname="elsewhere.example")


def test_plain_http_gets_no_http(api: ServedTls) -> None:
    with socket.create_connection(api.address, DEADLINE) as plain:
        plain.sendall(b"GET /api/v1/hosts HTTP/1.1\r\nHost: x\r\n\r\n")
        assert b"HTTP" not in everything(plain)


def everything(connection: socket.socket) -> bytes:
    found = b""
    while True:
        try:
            piece = connection.recv(65536)
        except ConnectionError:
            return found
        if not piece:
            return found
        found += piece


@pytest.mark.parametrize(
    "version, spoken",
    [
        (ssl.TLSVersion.TLSv1_1, None),
        (ssl.TLSVersion.TLSv1_2, "TLSv1.2"),
        (ssl.TLSVersion.TLSv1_3, "TLSv1.3"),
    ],
)
def test_tls_is_1_2_or_later(api: ServedTls, version: ssl.TLSVersion, spoken: str | None) -> None:
    context = api.context()
    context.set_ciphers("ALL:@SECLEVEL=0")  # OpenSSL 3 itself speaks 1.1 at no other level
    with pytest.warns(DeprecationWarning) if spoken is None else contextlib.nullcontext():
        context.minimum_version = context.maximum_version = version
    with socket.create_connection(api.address, DEADLINE) as plain:
        if spoken is None:
            # The client does ask, and is hung up on: of its own it would say that it knows no version.
            with pytest.raises(ssl.SSLError, match=r"EOF|PROTOCOL_VERSION"):
                context.wrap_socket(plain, server_hostname="localhost")
            return
        with context.wrap_socket(plain, server_hostname="localhost") as wrapped:
            assert wrapped.version() == spoken


@pytest.mark.parametrize("cipher", ["AES128-SHA", "ECDHE-ECDSA-AES128-SHA"])
def test_a_cipher_without_forward_secrecy_or_integrity_is_refused(api: ServedTls, cipher: str) -> None:
    context = api.context()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(f"{cipher}:@SECLEVEL=0")
    with socket.create_connection(api.address, DEADLINE) as plain, pytest.raises(ssl.SSLError):
        context.wrap_socket(plain, server_hostname="localhost")


# -- what is refused at the start --------------------------------------------------------------------------


def test_a_key_that_others_can_read_is_refused(short_tmp: Path, files: authority.Directory) -> None:
    files.key.chmod(0o644)
    with pytest.raises(UserError, match="mode 0644") as refused:
        bind(short_tmp, files)
    assert refused.value.remedy == f"to restrict access, run: chmod 0600 {files.key}"


@pytest.mark.ci  # It needs root.
def test_a_key_of_somebody_else_is_refused(short_tmp: Path, files: authority.Directory) -> None:
    os.chown(files.key, 65534, -1)
    with pytest.raises(UserError, match="belongs to user ID 65534"):
        bind(short_tmp, files)


def test_no_certificate_is_refused(short_tmp: Path, files: authority.Directory) -> None:
    files.certificate.unlink()
    with pytest.raises(UserError, match="api_listen needs a certificate") as refused:
        bind(short_tmp, files)
    assert "vswitchctl pki init" in refused.value.remedy
    assert not (short_tmp / "api.sock").exists()


def test_a_key_of_another_certificate_is_refused(short_tmp: Path, files: authority.Directory) -> None:
    files.key.write_bytes(host_files(short_tmp / "other").key.read_bytes())
    with pytest.raises(UserError, match=r"cannot load the certificate .* with the private key"):
        bind(short_tmp, files)


def test_an_address_that_is_taken_is_a_conflict(short_tmp: Path, files: authority.Directory) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        pytest.raises(Conflict, match="Address already in use"),
    ):
        bind(short_tmp, files, f"127.0.0.1:{taken.getsockname()[1]}")
    assert not (short_tmp / "api.sock").exists()


@pytest.mark.parametrize("address", ["192.0.2.1", "2001:db8::1"])
def test_it_listens_at_an_address_that_the_host_gets_later(
    address: str, caplog: pytest.LogCaptureFixture
) -> None:
    """As by DHCP, after the daemon's start. A misspelt address looks the same, so the log names it."""
    text = f"[{address}]:0" if ":" in address else f"{address}:0"
    with bind_tcp(text, "peer_listen") as listener:
        assert listener.getsockname()[0] == address
        assert listener.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
    (line,) = caplog.messages
    assert line.startswith(f"setting peer_listen: this host does not have the address {address} yet")
    caplog.clear()
    bind_tcp("127.0.0.1:0").close()
    assert not caplog.messages


@pytest.mark.parametrize(
    "text", ["8443", "localhost:8443", "::1:8443", "[127.0.0.1]:1", "127.0.0.1:65536", ":1"]
)
def test_what_is_no_address_with_a_port_is_refused(text: str) -> None:
    with pytest.raises(UserError, match="is not an IP address with a port"):
        parse_address(text)


def test_a_strict_client_takes_it(api: ServedTls) -> None:
    """VERIFY_X509_STRICT: what RFC 5280 asks of extensions; Python has it by default from 3.13 on."""
    context = api.context()
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    with (
        socket.create_connection(api.address, DEADLINE) as plain,
        context.wrap_socket(plain, server_hostname="localhost") as wrapped,
    ):
        names = {value for _, value in wrapped.getpeercert()["subjectAltName"]}  # type: ignore[index]
    assert names == {"hv1", "localhost", "127.0.0.1", "0:0:0:0:0:0:0:1"}


# -- secrets -----------------------------------------------------------------------------------------------


def test_no_secret_is_in_the_log(api: ServedTls, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG")
    secrets = [api.secret(role) for role in Role]
    for secret in secrets:
        with api.client(secret) as http:
            http.get("/hosts")
            http.delete("/topologies/none")
            http.get("/hosts", params={"token": "x"}, headers={"X-Other": "y"})
            http.get("/hosts", headers={"Authorization": f"Bearer {secret}wrong"})
    assert "by=" in caplog.text
    for secret in secrets:
        assert secret.split("_", 2)[2] not in caplog.text
        assert secret[-20:] not in caplog.text


def test_the_log_says_who_wrote_what_and_how_it_ended(
    api: ServedTls, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "vswitchctl.audit")
    viewer = api.secret()
    operator = api.secret(Role.OPERATOR)
    with api.client(viewer) as http:
        http.get("/hosts")
        http.delete("/topologies/a b%0Aby=x")
    with api.client(operator) as http:
        http.delete("/topologies/none")
    with api.root() as root:
        root.delete("/topologies/none")
    lines = [record.getMessage() for record in caplog.records if record.name == "vswitchctl.audit"]
    names = [f"token {secret.split('_')[1]}" for secret in (viewer, operator)]
    assert lines == [
        f'by="{names[0]}" from=127.0.0.1 DELETE "/api/v1/topologies/a b\\nby=x" 403',
        f'by="{names[1]}" from=127.0.0.1 DELETE "/api/v1/topologies/none" 404',
        f'by="uid {os.geteuid()}" from=unix DELETE "/api/v1/topologies/none" 404',
    ]


def test_an_operation_says_who_asked_for_it(api: ServedTls) -> None:
    secret = api.secret(Role.OPERATOR)
    with api.client(secret) as http, api.root() as root:
        asked = [one.put("/topologies/pair", json=document()).json()["id"] for one in (http, root)]
        by = [root.get(f"/operations/{operation}").json()["by"] for operation in asked]
    assert by == [f"token {secret.split('_')[1]}", f"uid {os.geteuid()}"]


def test_when_a_token_was_used_last_is_known(api: ServedTls) -> None:
    before = int(time.time())
    with api.client(api.secret(Role.ADMIN)) as http:
        api.secret()
        shown = http.get("/tokens").json()
    used = [view["last_used"] for view in shown]
    assert sorted(one is None for one in used) == [False, True]
    (token,) = [view for view in api.tokens.tokens() if view.last_used is not None]
    assert token.last_used is not None
    assert token.last_used.timestamp() >= before


def test_only_the_unix_socket_can_name_a_user(api: ServedTls) -> None:
    secret = api.secret(Role.OPERATOR)
    with api.client(secret) as http, api.root() as root:
        names = [
            client.get("/caller", headers={"Vswitchctl-User": user}).json()["name"]
            for client, user in ((root, "alice"), (root, 'x" from=y'), (http, "alice"))
        ]
    assert names == ["user alice", f"uid {os.geteuid()}", f"token {secret.split('_')[1]}"]


@pytest.mark.parametrize(
    "listen", [lambda: bind_tcp("127.0.0.1:0"), lambda: ui._listen(0)], ids=["api", "ui"]
)
def test_the_body_of_a_reply_does_not_wait_for_the_acknowledgement_of_its_head(listen) -> None:
    with listen() as listener, socket.create_connection(listener.getsockname()):
        listener.setblocking(True)
        with listener.accept()[0] as accepted:
            assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
