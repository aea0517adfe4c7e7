"""Read the datapath ID of a bridge, as a number or in the forms that OpenFlow tools print."""

import re
from typing import Any, Final

from vswitchctl.model.document.invalid_value import InvalidValue

DPID_MAX: Final = 2**53 - 1
"""A datapath ID has 64 bits, but JavaScript would round a larger number than this in JSON."""

PRINTED_DPID: Final = re.compile("[0-9a-fA-F]{16}")
"""The form of the column `datapath_id` in ovs-vswitchd.conf.db(5), and of Ryu's `dpid_to_str`."""

_WITH_PREFIX: Final = re.compile("0[xX][0-9a-fA-F]{1,16}")


def parse_dpid(value: Any) -> Any:
    """Convert a datapath ID in hexadecimal to an integer, and return other values unchanged."""
    if not isinstance(value, str):
        return value
    text = value.strip()
    if not is_hexadecimal(text):
        if re.fullmatch("[0-9]*[a-fA-F][0-9a-fA-F]*", text):
            raise InvalidValue(
                "a hexadecimal datapath ID needs 16 digits or the prefix 0x", f"write 0x{text}"
            )
        return value
    number = int(text, 16)
    if not 1 <= number <= DPID_MAX:
        raise InvalidValue("the datapath ID is out of range", f"use an ID from {1:016x} to {DPID_MAX:016x}")
    return number


def is_hexadecimal(text: str) -> bool:
    """Check whether a datapath ID is read as hexadecimal."""
    if not PRINTED_DPID.fullmatch(text):
        return bool(_WITH_PREFIX.fullmatch(text))
    # The largest IDs have 16 digits in decimal too, and would be out of range if they were hexadecimal.
    is_large_decimal = text.isdecimal() and int(text) <= DPID_MAX < int(text, 16)
    return not is_large_decimal
