"""Find out why a bridge is not connected to its controller, whether a topology or Mininet has built it."""

import errno
import os
import socket
from collections.abc import Collection
from typing import Final, NamedTuple

from vswitchctl.features.controllers.hello import VERSION_NAMES, read_hello
from vswitchctl.features.controllers.socket_tables import is_listening
from vswitchctl.model.document.controllers import OPENFLOW_PORTS
from vswitchctl.model.document.ovsdb_addresses import parse_server_address

NOT_LISTENING: Final = ("", os.strerror(errno.ECONNREFUSED), os.strerror(errno.ENOENT))
"""The values of a controller's `last_error` that do not show that a program has answered."""

LOOPBACK: Final = "tcp:127.0.0.1:"

_HELLO_TIMEOUT: Final = 1.0


class Explanation(NamedTuple):
    """`cause` continues a sentence after 'because'."""

    cause: str
    remedy: str


def explain_other_port(address: str) -> Explanation | None:
    """Notice a controller that listens only on the other one of the two usual ports."""
    usual = [f"{LOOPBACK}{port}" for port in OPENFLOW_PORTS]
    if address not in usual or is_listening(address):
        return None
    usual.remove(address)
    if not is_listening(usual[0]):
        return None
    wanted = parse_server_address(address).port
    actual = parse_server_address(usual[0]).port
    return Explanation(
        f"nothing listens there, although a program listens on port {actual}",
        f"Give the bridge a controller on port {actual}, or start the controller on port {wanted}, for POX "
        f"with: openflow.of_01 --port={wanted}",
    )


def explain_versions(address: str, protocols: Collection[str], error: str) -> Explanation | None:
    """Ask a controller on loopback for its versions. `error` is the last one that the bridge has had there.

    Ryu names only its highest version, which seems to include all lower ones, and then refuses those that
    its apps lack. A bridge that allows only a lower one is therefore blamed once it has been refused.
    """
    try:
        port = parse_server_address(address).port
        with socket.create_connection(("127.0.0.1", port), _HELLO_TIMEOUT) as controller:
            offered = [VERSION_NAMES[number] for number in sorted(read_hello(controller))]
    except OSError:
        return None
    if not offered or offered[-1] in protocols:
        return None
    if error in NOT_LISTENING and not set(offered).isdisjoint(protocols):
        return None
    return Explanation(
        f"the versions of OpenFlow differ: the bridge allows only {' and '.join(sorted(protocols))}, and the "
        f"controller speaks {offered[-1]}",
        f"Start the switch with protocols={offered[-1]}, or use an app for {max(protocols)}",
    )
