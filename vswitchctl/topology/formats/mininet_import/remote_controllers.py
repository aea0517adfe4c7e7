"""Convert the addresses that Mininet takes for a remote controller."""

from __future__ import annotations

import re
from typing import Final

_OPENFLOW_PORT: Final = 6653


def complete_address(target: str) -> str:
    """Give a target of Open vSwitch its default port, and replace Mininet's other names for loopback."""
    address = re.sub(r"^tcp:(localhost|0\.0\.0\.0)\b", "tcp:127.0.0.1", target)
    if re.fullmatch(r"(tcp|ssl):[^:]+", address):
        address += f":{_OPENFLOW_PORT}"
    return address


def remote_address(option: str) -> str:
    """Convert a value of mn's --controller, such as 'remote,ip=127.0.0.1,port=6633'. Raises ValueError."""
    values: dict[str, str] = {}
    for position, argument in enumerate(option.split(",")[1:]):
        name, is_named, value = argument.rpartition("=")
        if not is_named:
            name = "port" if position else "ip"
        if name not in ("ip", "port") or name in values or not value:
            raise ValueError(f"cannot use '{argument}'; write a value such as remote,ip=127.0.0.1,port=6633")
        values[name] = value
    target = "tcp:" + values.get("ip", "127.0.0.1")
    if "port" in values:
        target += ":" + values["port"]
    return complete_address(target)
