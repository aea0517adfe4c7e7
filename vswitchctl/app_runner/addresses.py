"""Convert ordinary MAC and IPv4 addresses without netaddr, which takes a third of the time of a packet-in.

All other input goes to os-ken's own converter, so that its results and errors stay the same.
"""

import re
import socket
from typing import Any

from os_ken.lib import addrconv, type_desc
from os_ken.lib.addrconv import AddressConverter

_MAC = re.compile(r"[0-9a-f]{2}(?::[0-9a-f]{2}){5}")
_BYTES = (bytes, bytearray)


def mac_to_text(data: Any) -> Any:
    if type(data) in _BYTES and len(data) == 6:
        return data.hex(":")
    return AddressConverter.bin_to_text(addrconv.mac, data)


def mac_to_bytes(text: Any) -> Any:
    if type(text) is str and _MAC.fullmatch(text):
        return bytes.fromhex(text.replace(":", ""))
    return AddressConverter.text_to_bin(addrconv.mac, text)


def ipv4_to_text(data: Any) -> Any:
    if type(data) in _BYTES and len(data) == 4:
        return socket.inet_ntoa(data)
    return AddressConverter.bin_to_text(addrconv.ipv4, data)


def install() -> None:
    addrconv.mac.bin_to_text = mac_to_text
    addrconv.mac.text_to_bin = mac_to_bytes
    addrconv.ipv4.bin_to_text = ipv4_to_text
    # The types of the match fields have copied the original methods.
    type_desc.MacAddr.to_user = staticmethod(mac_to_text)
    type_desc.MacAddr.from_user = staticmethod(mac_to_bytes)
    type_desc.IPv4Addr.to_user = staticmethod(ipv4_to_text)
