"""Accept the OpenFlow connections of bridges on a Unix socket, on loopback or with TLS."""

import logging
import os
import socket
import ssl
import stat
from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

from os_ken.lib import hub

from vswitchctl.app_runner.connection import BridgeConnection
from vswitchctl.app_runner.launch import Options
from vswitchctl.app_runner.preferred_version import ServeBridge
from vswitchctl.errors import UserError
from vswitchctl.model.document.controllers import UNIX
from vswitchctl.model.document.ovsdb_addresses import parse_server_address

LOG = logging.getLogger(__name__)


class Listener:
    def __init__(self, address: str, options: Options) -> None:
        """Begin to listen. Raises UserError."""
        self.address = address
        try:
            self._tls = _tls_context(options) if address.startswith("ssl:") else None
            self._socket = _listen(address)
        except OSError as error:
            raise UserError(
                f"cannot listen on {address}: {error}", "check --listen and the files for TLS"
            ) from error

    def serve(self, service: ServeBridge) -> NoReturn:
        while True:
            connection, address = self._socket.accept()
            hub.spawn(self._serve_bridge, service, connection, address)

    def _serve_bridge(self, service: ServeBridge, connection: Any, address: Any) -> None:
        if connection.family == socket.AF_UNIX:
            address = (self._socket.getsockname(), 0)
        if self._tls is not None:
            try:
                connection = self._tls.wrap_socket(connection, server_side=True)
            except OSError as error:
                LOG.warning("refused a connection from %s: %s", address[0], error)
                return
        service(BridgeConnection(connection), address)


def _tls_context(options: Options) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(options.cert_file, options.key_file)
    context.load_verify_locations(options.ca_file)
    return context


def _listen(address: str) -> Any:
    if address.startswith(UNIX):
        return _listen_at(Path(address.removeprefix(UNIX)))
    server = parse_server_address(address)
    family = socket.AF_INET6 if server.address.version == 6 else socket.AF_INET
    return hub.listen((str(server.address), server.port), family, socket.SOMAXCONN, reuse_port=False)


def _listen_at(path: Path) -> socket.socket:
    path.parent.mkdir(mode=0o700, exist_ok=True)
    folder = path.parent.stat()
    if folder.st_uid not in (0, os.geteuid()) or folder.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
        raise UserError(
            f"other users can write to {path.parent}, so they could take the place of the controller",
            "choose a directory that only you can write to",
        )
    if path.is_socket():
        with socket.socket(socket.AF_UNIX) as probe, suppress(ConnectionRefusedError):
            probe.connect(str(path))
            raise UserError(f"another controller listens on {path}", "stop it, or set --listen")
        path.unlink()
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(path))
    path.chmod(0o600)
    listener.listen(socket.SOMAXCONN)
    return listener
