"""Delete single conntrack entries with the message NXT_CT_FLUSH of Open vSwitch 3.1 (nicira-ext.h)."""

from socket import AF_INET6, inet_pton
from struct import pack

from vswitchctl.drivers.openflow.wire import nicira_message
from vswitchctl.errors import InternalError
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.model.state.conntrack import Connection, Ends

_CT_FLUSH = 32
"""The message subtype of NXT_CT_FLUSH, the Open vSwitch extension that deletes conntrack entries."""

# The TLV type codes for a connection's original tuple and conntrack zone (nx_ct_flush_tlv_type).
_ORIGINAL = 0
_ZONE = 2

_SRC, _DST, _SRC_PORT, _DST_PORT, _ICMP_ID, _ICMP_TYPE, _ICMP_CODE = range(7)
"""The TLV type codes for addresses, ports and ICMP fields (nx_ct_flush_tuple_tlv_type)."""


def flush_connection(xid: int, connection: Connection) -> bytes:
    """Build the message that deletes a connection's conntrack entry by its original tuple and zone.

    Raises InternalError if the connection's protocol is not supported.
    """
    if not connection.endable:
        raise InternalError(
            f"cannot delete a single connection of protocol {connection.protocol} from the connection table"
        )
    properties = _encode_original_tuple(connection.original) + _property(_ZONE, _encode_u16(connection.zone))
    return nicira_message(xid, _CT_FLUSH, pack(">B7x", PROTOCOL_NUMBERS[connection.protocol]) + properties)


def _encode_original_tuple(ends: Ends) -> bytes:
    inner = _property(_SRC, _encode_address(ends.source)) + _property(_DST, _encode_address(ends.destination))
    if ends.icmp is None:
        inner += _property(_SRC_PORT, _encode_u16(ends.source_port))
        inner += _property(_DST_PORT, _encode_u16(ends.destination_port))
    else:
        identifier, kind, code = ends.icmp
        inner += _property(_ICMP_ID, _encode_u16(identifier))
        inner += _property(_ICMP_TYPE, _encode_u8(kind)) + _property(_ICMP_CODE, _encode_u8(code))
    return _property(_ORIGINAL, bytes(4) + inner)


def _property(kind: int, value: bytes) -> bytes:
    """Encode an OpenFlow property, padded to a multiple of 64 bits (OpenFlow 1.4.1 section 7.2.8).

    The length field excludes the padding.
    """
    length = 4 + len(value)
    return pack(">HH", kind, length) + value + bytes(-length % 8)


def _encode_u16(value: int) -> bytes:
    """Encode a 16-bit property value, padded to 32 bits.

    Open vSwitch counts this padding in the property's length (ofpprop_put_be16 in lib/ofp-prop.c).
    """
    return pack(">H2x", value)


def _encode_u8(value: int) -> bytes:
    return pack(">B3x", value)


def _encode_address(text: str) -> bytes:
    """Encode an IP address in 16 bytes, with the IPv4-mapped form for IPv4 (RFC 4291 section 2.5.5.2)."""
    return inet_pton(AF_INET6, text if ":" in text else f"::ffff:{text}")
