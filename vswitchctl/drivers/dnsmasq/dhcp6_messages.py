"""Rewrite DHCPv6 messages (RFC 8415), so that a lease depends only on the client's MAC address.

dnsmasq's own leases are unsuitable. They are keyed by DUID and IAID, and a client can claim any address with
a Rebind or Confirm (dnsmasq 2.90, src/rfc3315.c, check_address).

This module therefore passes each address request to dnsmasq as a Solicit, which creates no lease. The reply
combines the client's reserved addresses with dnsmasq's lifetimes and options.

Malformed messages raise struct.error.
"""

import struct
from collections.abc import Collection, Iterator, Sequence
from ipaddress import IPv6Address
from typing import Final, NamedTuple

# RFC 8415 defines the message types (section 7.3), options (section 21) and status codes (section 21.13).
SOLICIT, ADVERTISE, REQUEST, CONFIRM, RENEW, REBIND, REPLY, RELEASE, DECLINE = range(1, 10)
INFORMATION_REQUEST = 11
RELAY_FORWARD = 12
CLIENT_ID, SERVER_ID, IA_NA, IA_TA, IA_ADDRESS = range(1, 6)
PREFERENCE = 7
RELAY_MESSAGE = 9
STATUS = 13
RAPID_COMMIT = 14
INTERFACE_ID = 18
SUCCESS = 0
NO_ADDRESSES = 2
NOT_ON_LINK = 4
CLIENT_MAC: Final = 79
"""A relay reports the client's MAC address in this option (RFC 6939)."""

SERVED_TYPES: Final = (SOLICIT, REQUEST, CONFIRM, RENEW, REBIND, RELEASE, DECLINE, INFORMATION_REQUEST)

_HEADER_BYTES = 4
_RELAY_HEADER_BYTES = 34
_IA_HEADER_BYTES: Final = {IA_NA: 12, IA_TA: 4}
_ETHERNET: Final = (1).to_bytes(2)
_MIN_DUID_BYTES: Final = 3

# An IA_NA has two timers after its IAID, and an IA Address option has two lifetimes after its address.
_TIMERS: Final = slice(4, 12)
_LIFETIMES: Final = slice(16, 24)
_ZERO_TIMERS: Final = bytes(8)
_ZERO_LIFETIMES: Final = bytes(8)

_RELAY_HEADER: Final = struct.Struct("Bx16s16x")
"""The message type, a hop count of zero, the link address and an empty peer address."""

Options = Sequence[tuple[int, bytes]]
Reserved = Sequence[Sequence[IPv6Address]]
"""The IPv6 addresses that are reserved for one client, grouped by subnet."""


class Association(NamedTuple):
    """An IA_NA or IA_TA option of a client, with the addresses that the client has or wants."""

    code: int
    iaid: bytes
    addresses: list[IPv6Address]


class Request(NamedTuple):
    """A parsed DHCPv6 message from a client."""

    kind: int
    transaction: bytes
    options: Options
    associations: list[Association]

    @property
    def addresses(self) -> set[IPv6Address]:
        """Return all IPv6 addresses that the client lists in its message."""
        return {address for association in self.associations for address in association.addresses}


def parse_request(message: bytes) -> Request | None:
    """Parse a DHCPv6 message from a client.

    Return None if a server must discard the message (RFC 8415 sections 16 and 18.3.3).
    """
    kind, transaction = struct.unpack_from("B3s", message)
    options = list(_parse_options(message[_HEADER_BYTES:]))
    associations = [_parse_association(code, value) for code, value in options if code in _IA_HEADER_BYTES]
    request = Request(kind, transaction, options, associations)
    if kind == INFORMATION_REQUEST:
        return None if associations else request
    values = dict(options)
    has_server_id = SERVER_ID in values
    needs_server_id = kind in (REQUEST, RENEW, RELEASE, DECLINE)  # The other types must not have one.
    is_valid = (
        kind in SERVED_TYPES
        and len(values.get(CLIENT_ID, b"")) >= _MIN_DUID_BYTES
        and has_server_id == needs_server_id
        and (kind != CONFIRM or request.addresses)
    )
    return request if is_valid else None


def relay_forward(request: Request, mac: bytes, link: IPv6Address, token: bytes) -> bytes:
    """Wrap a client's DHCPv6 request in a Relay-forward message for dnsmasq.

    The message includes the client's MAC address. Without it, dnsmasq would block all clients while it runs
    neighbour discovery (src/dhcp6.c, get_client_mac).
    """
    options = _without(request.options, (CLIENT_ID, SERVER_ID, RAPID_COMMIT, IA_NA, IA_TA))
    client_id = dict(request.options).get(CLIENT_ID)
    if client_id:
        options += _option(CLIENT_ID, client_id)
    association = _served_association(request)
    if association:
        options += _option(IA_NA, association.iaid + _ZERO_TIMERS)
    kind = INFORMATION_REQUEST if request.kind == INFORMATION_REQUEST else SOLICIT
    return (
        _RELAY_HEADER.pack(RELAY_FORWARD, link.packed)
        + _option(INTERFACE_ID, token)
        + _option(CLIENT_MAC, _ETHERNET + mac)
        + _option(RELAY_MESSAGE, _message(kind, request, options))
    )


def parse_relay_reply(message: bytes) -> tuple[bytes, Options]:
    """Parse a Relay-reply from dnsmasq, and return the request ID and the options for the client."""
    values = dict(_parse_options(message[_RELAY_HEADER_BYTES:]))
    offer = values.get(RELAY_MESSAGE, b"")[_HEADER_BYTES:]
    return values.get(INTERFACE_ID, b""), list(_parse_options(offer))


def build_reply(request: Request, offer: Options, reserved: Reserved) -> bytes | None:
    """Return the reply to the client, or None if dnsmasq has not yet loaded the client's reservation."""
    requested = dict(request.options)
    # Reply with the DHCPv6 server ID that the client sent, even if it is another server's ID.
    # A client that has changed networks still sends its old server's ID until it rebinds.
    # Using another server's ID is safe, because the client can reach only this DHCPv6 server.
    identifiers = dict(offer) | requested
    body = b"".join(
        _option(code, identifiers[code]) for code in (CLIENT_ID, SERVER_ID) if code in identifiers
    )
    if request.kind in (RELEASE, DECLINE):
        return _message(REPLY, request, body + _status(SUCCESS))
    if request.kind == CONFIRM:
        unreserved = request.addresses.difference(*reserved)
        return _message(REPLY, request, body + _status(NOT_ON_LINK if unreserved else SUCCESS))

    timers, lifetimes = _offered_times(offer)
    if reserved and _served_association(request) and not lifetimes:
        return None
    body += b"".join(_answer_associations(request, reserved, timers, lifetimes))
    already_answered = {CLIENT_ID, SERVER_ID, IA_NA}
    if request.kind != SOLICIT:
        return _message(REPLY, request, body + _without(offer, already_answered | {PREFERENCE, STATUS}))
    other_options = _without(offer, already_answered)
    if RAPID_COMMIT in requested:
        return _message(REPLY, request, body + _option(RAPID_COMMIT, b"") + other_options)
    return _message(ADVERTISE, request, body + other_options)


def _message(kind: int, request: Request, options: bytes) -> bytes:
    """Return a message with the transaction ID of `request`."""
    return bytes([kind]) + request.transaction + options


def _served_association(request: Request) -> Association | None:
    """Choose the identity association (IA) in a DHCPv6 request to which addresses are assigned.

    A client may send several IAs. An IA_NA that already lists addresses is preferred.
    """
    return max(request.associations, key=lambda ia: (ia.code == IA_NA, bool(ia.addresses)), default=None)


def _offered_times(offer: Options) -> tuple[bytes, bytes]:
    """Extract the renewal timers (T1, T2) and the address lifetimes from a DHCPv6 offer, as bytes.

    The lifetimes are empty if the offer contains no address.
    """
    association = dict(offer).get(IA_NA, b"")
    inner_options = dict(_parse_options(association[_IA_HEADER_BYTES[IA_NA] :]))
    address = inner_options.get(IA_ADDRESS, b"")
    return association[_TIMERS], address[_LIFETIMES]


def _answer_associations(
    request: Request, reserved: Reserved, timers: bytes, lifetimes: bytes
) -> Iterator[bytes]:
    """Yield a reply option for each identity association (IA) in the request.

    The reply withdraws an address by setting its lifetimes to 0 (RFC 8415 section 18.3.4).
    """
    served = _served_association(request)
    for association in request.associations:
        requested = association.addresses
        granted = list(_choose_addresses(reserved, requested)) if association is served else []
        entries = dict.fromkeys(granted, lifetimes)
        if request.kind in (RENEW, REBIND):
            entries |= {address: _ZERO_LIFETIMES for address in requested if address not in granted}
        header = association.iaid
        if association.code == IA_NA:  # An IA_TA has no timers.
            header += timers if granted else _ZERO_TIMERS
        body = b"".join(_option(IA_ADDRESS, address.packed + times) for address, times in entries.items())
        yield _option(association.code, header + (body or _status(NO_ADDRESSES)))


def _choose_addresses(reserved: Reserved, named: Collection[IPv6Address]) -> Iterator[IPv6Address]:
    """Yield the IPv6 addresses to lease to a client, chosen from the client's reservations.

    In each subnet, prefer the addresses that the client requested. Fall back to the last reservation in the
    list.
    """
    for addresses in reserved:
        requested = [address for address in addresses if address in named]
        yield from requested or addresses[-1:]


def _parse_association(code: int, value: bytes) -> Association:
    addresses = [
        IPv6Address(struct.unpack_from("16s", inner_value)[0])
        for inner_code, inner_value in _parse_options(value[_IA_HEADER_BYTES[code] :])
        if inner_code == IA_ADDRESS
    ]
    return Association(code, struct.unpack_from("4s", value)[0], addresses)


def _parse_options(data: bytes) -> Iterator[tuple[int, bytes]]:
    while data:
        code, length = struct.unpack_from("!HH", data)
        yield code, struct.unpack_from(f"{length}s", data, 4)[0]
        data = data[4 + length :]


def _option(code: int, value: bytes) -> bytes:
    return struct.pack("!HH", code, len(value)) + value


def _status(code: int) -> bytes:
    return _option(STATUS, code.to_bytes(2))


def _without(options: Options, omitted: Collection[int]) -> bytes:
    return b"".join(_option(code, value) for code, value in options if code not in omitted)
