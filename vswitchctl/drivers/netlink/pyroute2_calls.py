"""Helpers for netlink requests that use pyroute2 because they need not be fast.

`call_iproute` sends a simple request directly. `encode_request` only encodes a request, which the caller then
sends through a `Channel`. Use a `Channel` to batch requests, to reach another namespace, or to retry
interrupted dumps.
"""

import os
from collections.abc import Callable, Mapping
from typing import Any

from pyroute2 import IPRoute, NetlinkError
from pyroute2.netlink import NLA_F_NESTED, NLM_F_ACK, NLM_F_REQUEST, nlmsg

from vswitchctl.drivers.netlink.message import HEADER
from vswitchctl.drivers.netlink.parse import kernel_error
from vswitchctl.drivers.netns import run_in_thread


def call_iproute[Result](action: Callable[[IPRoute], Result]) -> Result:
    """Call `action` with a pyroute2 IPRoute socket in the current network namespace.

    The action runs in a new thread, because IPRoute fails inside a running event loop. The action must read
    all replies before it returns. Raises OSError.

    To reach another namespace, use `run_in_namespace`. Avoid IPRoute's option `netns`, which forks the
    process.
    """
    return call_socket(lambda: IPRoute(ext_ack=True), action)


def call_socket[Result](open_socket: Callable[[], Any], action: Callable[[Any], Result]) -> Result:
    """Do the same as `call_iproute` with any socket of pyroute2."""

    def run() -> Result:
        with open_socket() as opened:
            return action(opened)

    try:
        return run_in_thread(run)
    except NetlinkError as error:
        raise to_os_error(error) from error


def to_os_error(error: NetlinkError) -> OSError:
    """Convert a pyroute2 NetlinkError to an OSError with the errno and the kernel's explanation."""
    explanation = error.args[1]  # The arguments are the errno and a message.
    if explanation == os.strerror(error.code):  # pyroute2 uses this text if the kernel explained nothing.
        explanation = ""
    return kernel_error(error.code, explanation)


def encode_request(
    message_class: type[nlmsg],
    kind: int,
    fields: Mapping[str, int],
    attributes: Mapping[str, Any],
    flags: int = NLM_F_ACK,
) -> bytes:
    """Encode a netlink request with pyroute2, leaving the sequence number unset.

    If the request will be sent through a `Channel`, include NLM_F_ACK in `flags`.
    """
    request = message_class()
    request.update(fields)
    request.update(nested(**attributes))
    request["header"].update(type=kind, flags=NLM_F_REQUEST | flags)
    request.encode()
    return bytes(request.data)


def nested(**attributes: Any) -> dict[str, Any]:
    """Build a nested netlink attribute for pyroute2 from the keyword arguments."""
    entries = []
    for name, value in attributes.items():
        # Set NLA_F_NESTED explicitly, because pyroute2 omits it and the kernel would misread IFLA_PROTINFO.
        is_nested = isinstance(value, dict) and "attrs" in value
        entries.append((name, value, NLA_F_NESTED if is_nested else 0))
    return {"attrs": entries}


def decode_reply(message_class: type[nlmsg], body: bytes) -> Any:
    """Decode the body of a netlink reply with the given pyroute2 message class."""
    # pyroute2 expects a whole message, but needs only the length from its header.
    header = HEADER.pack(HEADER.size + len(body), 0, 0, 0, 0)
    reply = message_class(header + body)
    reply.decode()
    return reply
