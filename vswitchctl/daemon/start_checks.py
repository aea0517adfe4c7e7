"""Find what would keep a new daemon from starting, while the old one still runs."""

import errno
import os
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.http_server.tls import TlsFiles, listen_error, parse_address, peer_address
from vswitchctl.pki.directory import Directory
from vswitchctl.runtime.disk_faults import find_fault, write_error
from vswitchctl.settings import Settings

_LISTEN: Final = "0A"
"""The state TCP_LISTEN in /proc/net/tcp (include/net/tcp_states.h)."""


def listener_configs(settings: Settings) -> list[tuple[tuple[str, ...], TlsFiles]]:
    """Return the listen addresses and TLS files of the user API and the host-to-host API.

    Only the host-to-host API requires client certificates.
    """
    pki = Directory(settings.pki_dir)
    peers = (peer_address(settings.peer_listen),) if settings.peer_listen else ()
    return [
        (settings.api_addresses, TlsFiles("api_listen", settings.api_cert, settings.api_key)),
        (peers, TlsFiles("peer_listen", pki.certificate, pki.key, pki.ca)),
    ]


def check_can_replace(pid: int, settings: Settings, log: Path | None = None) -> None:
    """Raise UserError if no daemon with these settings could take the place of the process `pid`.

    `log` is the file that gets the new daemon's output.
    """
    try:
        _check_files(settings, log)
        _check_listeners(settings, set(_list_listening_ports(pid)))
    except UserError as error:
        message = f"the daemon keeps running, because it could not start again: {error.message}"
        raise type(error)(message, error.remedy) from error


def _check_files(settings: Settings, log: Path | None) -> None:
    settings.make_directories()
    for directory in (settings.state_dir, settings.run_dir):
        fault = find_fault(directory)
        if fault is not None and not fault.is_full:  # A daemon starts on a full disk, and catches up later.
            raise UserError(fault.reason, fault.remedy)
    if log is not None:
        try:
            os.close(os.open(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600))
        except OSError as error:
            remedy = "make the file writable, or move it away"
            raise write_error(f"cannot write the log {log}", log, error, remedy) from error


def _check_listeners(settings: Settings, own_ports: set[int]) -> None:
    for addresses, files in listener_configs(settings):
        if addresses:
            files.context()
        for text in addresses:
            family, address, port = parse_address(text, files.setting)
            if port in own_ports:
                continue
            try:
                with socket.create_server((address, port), family=family):
                    pass
            except OSError as error:
                if error.errno != errno.EADDRNOTAVAIL:  # The daemon can wait for its address.
                    raise listen_error(text, files.setting, error) from error


def _list_listening_ports(pid: int) -> Iterator[int]:
    """Yield the TCP ports on which a process listens (proc_pid_fd(5), proc_pid_net(5))."""
    process = Path("/proc", str(pid))
    open_files = set()
    for descriptor in process.glob("fd/*"):
        with suppress(FileNotFoundError):
            open_files.add(str(descriptor.readlink()))
    for table in process.glob("net/tcp*"):
        for line in table.read_text().splitlines()[1:]:
            _, local, _, state, _, _, _, _, _, inode, *_ = line.split()
            if state == _LISTEN and f"socket:[{inode}]" in open_files:
                yield int(local.rpartition(":")[2], 16)
