"""The address and the OpenFlow versions of a user's OpenFlow controller."""

import hashlib
import re
from collections.abc import Collection
from typing import Any, Final, Literal, get_args

from vswitchctl.model.document import patterns
from vswitchctl.model.document.ovsdb_addresses import parse_server_address

OpenFlowVersion = Literal["OpenFlow10", "OpenFlow11", "OpenFlow12", "OpenFlow13", "OpenFlow14", "OpenFlow15"]

_VERSION: Final = r"\s*(?:(?:[Oo]pen[Ff]low|OPENFLOW|OF|of) ?1\.?|1\.)([0-5])\s*"
VERSION_SCHEMA: Final = patterns.either(
    {"enum": list(get_args(OpenFlowVersion))},
    {"type": "string", "pattern": f"^({_VERSION}(,|$))+$"},
    {"type": "number", "minimum": 1, "maximum": 1.5},
)

UNIX: Final = "unix:"

APP_ADDRESS: Final = "unix:/run/vswitchctl/app.sock"
"""The socket of `controller: app`. It is not in a home folder, so a file means the same to all users."""

OPENFLOW_PORTS: Final = (6653, 6633)
"""IANA's port, and the older one of POX. Ryu listens on both, and Mininet tries them in this order."""

LINK_PATTERN: Final = "vswitchctl-*.controller"
"""The names of the sockets that lead to controllers, in the run directory of Open vSwitch."""

LOCAL_PORT_WARNING: Final = "any local user could take this TCP port, and thereby control the bridge"

NO_CONTROLLER: Final = "no-controller"
"""The condition of the fault of a bridge that is not connected to its controller."""

NO_ADDRESS: Final = "none"
"""Stands for the controller of a switch without one, so that a trace takes its flows as a user's."""

_SOCKET_PATH: Final = re.compile(r"(/[\w.@+-]+)+", re.ASCII)


def split_versions(value: Any) -> Any:
    """Accept a list as ovs-vsctl takes it, such as 'OpenFlow10,OpenFlow13'."""
    return value.split(",") if isinstance(value, str) else value


def version_name(value: Any) -> Any:
    """Convert a version such as 'openflow13' or 1.3 to its name, and return other values unchanged."""
    match = re.fullmatch(_VERSION, str(value))
    return f"OpenFlow1{match[1]}" if match else value


def controller_address(text: str) -> str:
    """Return an address in its normal form. Raise ValueError if it is invalid or unprotected."""
    if text == "app":
        return APP_ADDRESS
    if text.startswith(UNIX) and _SOCKET_PATH.fullmatch(text.removeprefix(UNIX)):
        return text
    try:
        server = parse_server_address(text.replace(":localhost:", ":127.0.0.1:"))  # RFC 6761 6.3
    except ValueError:
        raise ValueError(
            "write the controller as app, unix:/PATH, tcp:127.0.0.1:PORT or ssl:ADDRESS:PORT"
        ) from None
    if not server.private:
        raise ValueError(
            f"plain TCP is allowed only on a loopback address, so write ssl:{server.host}:{server.port}"
        )
    return str(server)


def switch_target(address: str, protocols: Collection[str] = ()) -> str:
    """Return the value of Controller:target for a controller (ovs-vswitchd.conf.db(5)).

    Open vSwitch connects only to Unix sockets in its own run directory (bridge_configure_remotes in
    vswitchd/bridge.c), where a controller without root cannot create one. The daemon therefore puts a link
    there, or a relay that offers only `protocols`. Other versions give another name, and so a new connection.
    """
    if not protocols and not address.startswith(UNIX):
        return address
    destination = " ".join([address, *sorted(set(protocols))])
    return UNIX + LINK_PATTERN.replace("*", hashlib.blake2b(destination.encode(), digest_size=8).hexdigest())
