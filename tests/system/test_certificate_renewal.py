"""The daemon of a single host renews its certificate, and serves the new one to a client with the old CA."""

import socket
import ssl
from contextlib import suppress

from tests.support.aged_certificates import issue_aged
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.waiting import until
from vswitchctl.pki import authority
from vswitchctl.pki.directory import Directory
from vswitchctl.pki.renewal import renew_if_due

stack = fresh_stack


def test_an_expired_certificate_is_replaced(stack: Stack) -> None:
    pki = Directory(stack.state_dir / "pki")
    authority.init(pki)
    issue_aged(pki, 400)
    client = ssl.create_default_context(cafile=pki.ca)
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()

    def is_trusted() -> bool:
        with suppress(ssl.SSLCertVerificationError), socket.create_connection(address) as connection:
            client.wrap_socket(connection, server_hostname="api.example.org").close()
            return True
        return False

    stack.env["VSWITCHCTL_API_LISTEN"] = f"127.0.0.1:{address[1]}"
    stack.cli("restart")
    until(is_trusted, "the daemon has renewed the certificate at its start")

    # A later check of the running daemon calls the same function.
    issue_aged(pki, 400)
    assert not is_trusted()
    renew_if_due(pki)
    assert is_trusted()
