"""Convert the addresses that Mininet takes for a remote controller."""

import re
import socket

from vswitchctl.model.document.controllers import OPENFLOW_PORTS

LOCAL_NAMES = ("127.0.0.1", "localhost", "0.0.0.0")  # noqa: S104


def find_local_port() -> int:
    """Return the first port with a controller, or else the usual one, as Mininet does (node.py)."""
    for port in OPENFLOW_PORTS:
        with socket.socket() as probe:
            probe.settimeout(1)
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return port
    return OPENFLOW_PORTS[0]


def complete_address(target: str) -> str:
    """Give a target of Open vSwitch its default port, and replace Mininet's other names for loopback."""
    address = re.sub(r"^tcp:(localhost|0\.0\.0\.0)\b", "tcp:127.0.0.1", target)
    if re.fullmatch(r"(tcp|ssl):[^:]+", address):
        address += f":{OPENFLOW_PORTS[0]}"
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
    elif values.get("ip", "localhost") in LOCAL_NAMES:
        target += f":{find_local_port()}"
    return complete_address(target)
