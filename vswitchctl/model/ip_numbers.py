"""Treat IP addresses as integers."""

from socket import AF_INET, AF_INET6, inet_pton

ADDRESS_BITS = {4: 32, 6: 128}
"""The length of an address in bits, for each IP version."""


def parse_ip_address(address: str) -> tuple[int, int]:
    """Parse an IP address into (IP version, integer value).

    The function avoids the `ipaddress` module, which would dominate the run time for a thousand addresses.
    """
    version, family = (6, AF_INET6) if ":" in address else (4, AF_INET)
    return version, int.from_bytes(inet_pton(family, address.partition("%")[0]), "big")


def parse_prefix(prefix: str) -> tuple[int, range]:
    """Parse a subnet or an interface address into (IP version, the integer values of its subnet).

    An address without a prefix length stands for itself.
    """
    address, _, length = prefix.partition("/")
    version, number = parse_ip_address(address)
    size = 1 << (ADDRESS_BITS[version] - int(length)) if length else 1
    start = number - (number % size)  # Clear the host bits.
    return version, range(start, start + size)


def is_link_local(version: int, address: int) -> bool:
    """Check whether an address lies in fe80::/10 (RFC 4291 section 2.4)."""
    first_ten_bits = address >> (128 - 10)
    return version == 6 and first_ten_bits == 0b1111_1110_10


def eui64(mac: int) -> int:
    """Return the 64-bit IPv6 interface identifier for a MAC address (RFC 4291 appendix A)."""
    vendor = mac >> 24
    device = mac & 0xFFFFFF
    universal_bit = 1 << 57
    return ((vendor << 40) | (0xFFFE << 24) | device) ^ universal_bit


def link_local_number(mac: int) -> int:
    """Return the IPv6 link-local address that is derived from a MAC address (RFC 4291 section 2.5.6)."""
    return (0xFE80 << 112) | eui64(mac)
