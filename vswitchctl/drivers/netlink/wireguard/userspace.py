"""Run wireguard-go where the kernel has no WireGuard, and configure it.

The protocol is that of https://www.wireguard.com/xplatform/. The program ends when its device is deleted, so
it outlives the daemon but not its hub.
"""

import errno
import os
import shutil
import socket
import subprocess
from base64 import b64decode, b64encode
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Final

from vswitchctl.drivers.netlink.wireguard.settings import Settings
from vswitchctl.errors import ApplyError
from vswitchctl.pki.wireguard_keys import pair_of
from vswitchctl.runtime.time_scale import scaled

SOCKETS: Final = Path("/run/wireguard")
TIMEOUT: Final = scaled(10.0)


def find_program() -> str | None:
    return shutil.which("wireguard-go")


def start(program: str, device: str) -> None:
    """Create a device in the caller's namespace, where its UDP socket will stay. Raises ApplyError."""
    # The program detaches when its device and its socket exist. With this level, it closes its output.
    environment = {"PATH": os.defpath, "LOG_LEVEL": "silent"}
    try:
        result = subprocess.run(
            [program, device],
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            start_new_session=True,
            timeout=TIMEOUT,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise ApplyError(f"wireguard-go has not created device '{device}' in time") from error
    if result.returncode:
        raise ApplyError(f"wireguard-go cannot create device '{device}'", f"see why: {program} -f {device}")
    UserspaceDevice(
        device
    ).read()  # The detached process needs its device in this namespace until it replies.


def _hex(key: str) -> str:
    return b64decode(key).hex()


class UserspaceDevice:
    """A device of wireguard-go. All methods may raise OSError."""

    def __init__(self, name: str) -> None:
        self._path = SOCKETS / f"{name}.sock"

    def read(self) -> Settings:
        settings = Settings()
        peer = ""
        for name, value in self._ask(["get=1"]):
            match name:
                case "private_key":
                    settings.public_key = pair_of(bytes.fromhex(value)).public
                case "listen_port":
                    settings.port = int(value)
                case "public_key":
                    peer = b64encode(bytes.fromhex(value)).decode()
                    settings.allowed_ips[peer] = []
                case "allowed_ip":
                    settings.allowed_ips[peer].append(value)
                case "last_handshake_time_sec":
                    settings.handshakes[peer] = int(value)
                case "endpoint":
                    address, _, port = value.rpartition(":")
                    settings.endpoints[peer] = address.strip("[]"), int(port)
        return settings

    def listen(self, private_key: str, port: int) -> None:
        self._ask(["set=1", f"private_key={_hex(private_key)}", f"listen_port={port}"])

    def remove_peer(self, key: str) -> None:
        self._ask(["set=1", f"public_key={_hex(key)}", "remove=true"])

    def set_peer(self, key: str, prefixes: Collection[str]) -> None:
        allowed = (f"allowed_ip={prefix}" for prefix in prefixes)
        self._ask(["set=1", f"public_key={_hex(key)}", "replace_allowed_ips=true", *allowed])

    def _ask(self, lines: Iterable[str]) -> list[tuple[str, str]]:
        reply = []
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(TIMEOUT)
            connection.connect(str(self._path))
            connection.sendall("".join(f"{line}\n" for line in (*lines, "")).encode())
            with connection.makefile() as answer:
                for line in answer:
                    name, _, value = line.strip().partition("=")
                    if name != "errno":
                        reply.append((name, value))
                    elif int(value):
                        raise OSError(abs(int(value)), os.strerror(abs(int(value))))
                    else:
                        return reply
        raise OSError(errno.ECONNRESET, "wireguard-go has closed its connection")
