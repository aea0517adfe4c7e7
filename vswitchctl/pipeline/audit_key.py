"""Define the metadata bits that identify an entry of an audit record (`features/acl/audit/__init__.py`).

A learned flow in table audit_record matches these bits, the protocol and the address of the peer.
"""

from enum import IntEnum
from typing import Final

from vswitchctl.pipeline.fields import METADATA
from vswitchctl.pipeline.registers import SCRATCH, Bits

MAX_ENTRIES: Final = 1024
"""The maximum number of entries that one host records for one interface."""

KEY = Bits(METADATA, 0, 64, SCRATCH.name)
PORT = Bits(METADATA, 0, 16, SCRATCH.name)
"""The port of the server, or the ICMP type."""
DENIAL = Bits(METADATA, 16, 2, SCRATCH.name)
INBOUND = Bits(METADATA, 18, 1, SCRATCH.name)
REPLY = Bits(METADATA, 19, 1, SCRATCH.name)
INTERFACE = Bits(METADATA, 24, 40, SCRATCH.name)
"""The hash of the interface's name, which is also part of the cookies of the interface's flows."""


class Denial(IntEnum):
    """The reason why the ACLs would deny a packet."""

    CONNECTION = 0
    STATELESS = 1
    INVALID = 2
    NON_IP = 3
