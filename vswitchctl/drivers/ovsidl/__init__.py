"""Extend the OVSDB client of the library `ovs` with faster parsing and stricter TLS."""

from vswitchctl.drivers.ovsidl.decoded_rows import read_decoded
from vswitchctl.drivers.ovsidl.jsonrpc import adopt
from vswitchctl.drivers.ovsidl.rows import QuickParser, read_columns, read_references, use_quick_rows
from vswitchctl.drivers.ovsidl.tls import CERTIFICATE_REMEDY, Identity

__all__ = [
    "CERTIFICATE_REMEDY",
    "Identity",
    "QuickParser",
    "adopt",
    "read_columns",
    "read_decoded",
    "read_references",
    "use_quick_rows",
]
