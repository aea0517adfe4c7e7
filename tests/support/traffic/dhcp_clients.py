"""DHCP, DHCPv6 and DNS clients that send real packets from a namespace and release leases only on demand."""

import os
import re
import socket
import struct
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv6Address

from vswitchctl.drivers.netns import enter
from vswitchctl.runtime.time_scale import scaled

REPLY_TIMEOUT = scaled(10.0)
RETRY_INTERVAL = 0.5

# These numbers are from RFC 8415, sections 7 and 21.
SOLICIT, REQUEST, CONFIRM, RENEW, REBIND, RELEASE, DECLINE = 1, 3, 4, 5, 6, 8, 9
CLIENT_ID, SERVER_ID, IA_NA, IA_ADDRESS, STATUS = 1, 2, 3, 5, 13
ALL_SERVERS, CLIENT_PORT, SERVER_PORT = "ff02::1:2", 546, 547


def _output(namespace: str, *command: str) -> str:
    done = subprocess.run(
        ["ip", "netns", "exec", namespace, *command],
        capture_output=True,
        text=True,
        timeout=scaled(60),
        check=False,
    )
    return done.stdout + done.stderr


def lease_ipv4(namespace: str) -> str | None:
    """Return the address that udhcpc obtains, or None if it obtains none."""
    options = ("-f", "-n", "-q", "-t", f"{REPLY_TIMEOUT:.0f}", "-T", "1", "-s", "/bin/true")
    match = re.search(
        r"lease of (\S+) obtained", _output(namespace, "busybox", "udhcpc", "-i", "eth0", *options)
    )
    return match[1] if match else None


def dhcp4_message(
    mac: str, options: bytes, ciaddr: str = "0.0.0.0", giaddr: str = "0.0.0.0", file: bytes = b""
) -> bytes:
    """Return a DHCPv4 request that no real client would send. RFC 2131 section 2 defines the format."""
    addresses = IPv4Address(ciaddr).packed + bytes(8) + IPv4Address(giaddr).packed
    fields = struct.pack(
        "!BBBx8x16s16s64x128s", 1, 1, 6, addresses, bytes.fromhex(mac.replace(":", "")), file
    )
    return fields + bytes([99, 130, 83, 99]) + options + b"\xff"


def resolve(namespace: str, name: str, server: str) -> str:
    """Return the IPv4 address of a name, or 'NXDOMAIN'."""
    output = _output(namespace, "busybox", "nslookup", "-type=a", name, server)
    match = re.search(r"NXDOMAIN|^Name:.*\nAddress: (\S+)", output, re.MULTILINE)
    assert match, output
    return match[1] or match[0]


class Dhcp6Client:
    """A DHCPv6 client, by default with a random DUID."""

    def __init__(self, namespace: str, uuid: bytes = b"", iaid: int = 1) -> None:
        self._namespace = namespace
        self._duid = struct.pack("!H", 4) + (uuid or os.urandom(16))  # DUID-UUID, RFC 6355
        self._iaid = iaid
        self._server_id = b""

    def lease(self) -> str | None:
        """Solicit and request an address. Return None if the server offers none."""
        offered = self._exchange(SOLICIT, None)
        return offered and self._exchange(REQUEST, offered)

    def renew(self, address: str) -> str | None:
        """Ask to extend a lease. Return the address that the server grants, or None if it grants none."""
        return self._exchange(RENEW, address)

    def release(self, address: str) -> None:
        """Release the address, and wait for the server's reply."""
        self._exchange(RELEASE, address)

    def decline(self, address: str) -> int:
        """Report that the address is in use, and return the status code of the server's reply."""
        return int.from_bytes(self._reply_options(DECLINE, address)[STATUS][:2])

    def message(self, message_type: int, address: str | None) -> bytes:
        """Return a message of this client, which a test may also send from another namespace."""
        wanted = _option(IA_ADDRESS, IPv6Address(address).packed + bytes(8)) if address else b""
        message = bytes([message_type]) + os.urandom(3) + _option(CLIENT_ID, self._duid)
        message += _option(IA_NA, struct.pack("!III", self._iaid, 0, 0) + wanted)
        if message_type not in (SOLICIT, CONFIRM, REBIND):
            message += _option(SERVER_ID, self._server_id)
        return message

    def confirm(self, address: str) -> int:
        """Return the status code of the server's reply to a Confirm."""
        return int.from_bytes(self._reply_options(CONFIRM, address)[STATUS][:2])

    def lifetimes(self, message_type: int, address: str | None) -> dict[str, int]:
        """Send a message, and return the valid lifetime of each address in the reply."""
        association = self._reply_options(message_type, address).get(IA_NA, b"")
        return {
            str(IPv6Address(value[:16])): int.from_bytes(value[20:24])
            for code, value in _parse_options(association[12:])
            if code == IA_ADDRESS
        }

    def _exchange(self, message_type: int, address: str | None) -> str | None:
        lifetimes = self.lifetimes(message_type, address)  # A lifetime of 0 withdraws an address.
        return next((granted for granted, seconds in lifetimes.items() if seconds), None)

    def _reply_options(self, message_type: int, address: str | None) -> dict[int, bytes]:
        message = self.message(message_type, address)
        with ThreadPoolExecutor(1) as thread:
            options = dict(_parse_options(thread.submit(self._send, message).result()[4:]))
        assert options[CLIENT_ID] == self._duid
        self._server_id = options[SERVER_ID]
        return options

    def _send(self, message: bytes) -> bytes:
        """Send the message until its reply arrives, and return the reply."""
        enter(self._namespace)
        deadline = time.monotonic() + REPLY_TIMEOUT
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as client:
            client.bind(("::", CLIENT_PORT))
            client.settimeout(RETRY_INTERVAL)
            while time.monotonic() < deadline:
                client.sendto(message, (ALL_SERVERS, SERVER_PORT, 0, socket.if_nametoindex("eth0")))
                try:
                    while (reply := client.recv(1500))[1:4] != message[1:4]:
                        pass
                except TimeoutError:
                    continue
                return reply
        raise AssertionError(f"no DHCPv6 reply reached {self._namespace}")


def _option(code: int, value: bytes) -> bytes:
    return struct.pack("!HH", code, len(value)) + value


def _parse_options(data: bytes) -> list[tuple[int, bytes]]:
    options = []
    while data:
        code, length = struct.unpack_from("!HH", data)
        options.append((code, data[4 : 4 + length]))
        data = data[4 + length :]
    return options
