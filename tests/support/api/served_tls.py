"""The REST API by TLS over loopback, with tokens of every kind, and a certificate made for it."""

import contextlib
import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from tests.support.api.memory_service import MemoryService
from tests.support.api.memory_tokens import MemoryTokens
from tests.support.api.served_api import DEADLINE, http_client, running
from tests.support.paths import short_directory
from vswitchctl.api.app import create_app
from vswitchctl.api.server import ApiServer, Tcp
from vswitchctl.http_server.limits import ApiLimits
from vswitchctl.http_server.tls import TlsFiles
from vswitchctl.model.state.hosts import TENANT_HEADER
from vswitchctl.model.views.tokens import NewToken, Role
from vswitchctl.pki import authority
from vswitchctl.pki.tokens import TokenService


@dataclass(frozen=True)
class ServedTls:
    service: MemoryService
    store: MemoryTokens
    tokens: TokenService
    directory: Path
    socket: Path
    address: tuple[str, int]
    peers: tuple[str, int]
    files: authority.Directory

    @property
    def ca(self) -> Path:
        return self.files.ca

    @property
    def url(self) -> str:
        return f"https://{self.address[0]}:{self.address[1]}"

    def context(self) -> ssl.SSLContext:
        """What a client knows: our authority, and no other."""
        return ssl.create_default_context(cafile=self.ca)

    def secret(self, role: Role = Role.VIEWER, tenant: str | None = None, lifetime: int | None = None) -> str:
        return self.tokens.create(NewToken(role=role, tenant=tenant, lifetime=lifetime)).secret

    def client(self, secret: str | None = None) -> httpx.Client:
        headers = {} if secret is None else {"Authorization": f"Bearer {secret}"}
        return httpx.Client(
            verify=self.context(), base_url=f"{self.url}/api/v1", headers=headers, timeout=DEADLINE
        )

    def host(self, host: str = "hv2", tenant: str = "") -> httpx.Client:
        """Another host, which has a certificate and no token."""
        path = self.directory / host
        authority.write_certificate_files(path, authority.issue(self.files, host, days=1))
        context = self.context()
        context.load_cert_chain(path / "host.crt", path / "host.key")
        headers = {TENANT_HEADER: tenant} if tenant else {}
        url = f"https://{self.peers[0]}:{self.peers[1]}/api/v1"
        return httpx.Client(verify=context, base_url=url, headers=headers, timeout=DEADLINE)

    def root(self) -> httpx.Client:
        return http_client(self.socket)


def host_files(path: Path, host: str = "hv1") -> authority.Directory:
    """An authority and a host's certificate from it, good for this machine."""
    made = authority.Directory(path)
    authority.init(made, days=2)
    authority.write_certificate_files(path, authority.issue(made, host, days=1))
    return made


@contextlib.contextmanager
def served_tls(limits: ApiLimits | None = None, listen: str = "127.0.0.1:0") -> Iterator[ServedTls]:
    # Many tests share one token. Those of the limits pass their own.
    limits = limits or ApiLimits(rate=10_000)
    service, store = MemoryService(), MemoryTokens()
    tokens = TokenService(store)
    with short_directory() as directory:
        files = host_files(directory / "pki")
        server = ApiServer(
            create_app(service, tokens, limits),
            directory / "api.sock",
            tcp=[
                Tcp([listen], TlsFiles("api_listen", files.certificate, files.key)),
                Tcp([listen], TlsFiles("peer_listen", files.certificate, files.key, files.ca)),
            ],
            limits=limits,
        )
        try:
            with running(server):
                yield ServedTls(
                    service, store, tokens, directory, directory / "api.sock", *server.addresses, files
                )
        finally:
            service.gate.set()


@pytest.fixture
def tls_api() -> Iterator[ServedTls]:
    """The API over TLS. A test file selects it with `api = tls_api`."""
    with served_tls() as served:
        yield served
