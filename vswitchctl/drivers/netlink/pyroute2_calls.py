"""Use pyroute2 for infrequent netlink requests.

`call_iproute` sends a standalone request on pyroute2's own socket.

`encode_request` and `decode_reply` only convert messages, for use with the driver's netlink sockets
(`Channel`). Use those sockets if a request must run in a particular namespace or in order within a batch.
Unlike pyroute2, `Channel` also retries an interrupted dump.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from pyroute2 import IPRoute, NetlinkError
from pyroute2.netlink import NLA_F_NESTED, NLM_F_ACK, NLM_F_REQUEST, nlmsg

from vswitchctl.drivers.netlink.message import HEADER
from vswitchctl.drivers.netlink.parse import kernel_error
from vswitchctl.drivers.netns import run_in_thread

Result = TypeVar("Result")


def call_iproute(action: Callable[[IPRoute], Result]) -> Result:
    """Call `action` with an IPRoute in the calling thread's network namespace. Raises OSError.

    The action must read its dumps to the end before it returns. The action runs in a new thread, because
    IPRoute fails in a thread that already runs an event loop. For another namespace, use `run_in_namespace`,
    because the option `netns` of IPRoute forks the process.
    """

    def run() -> Result:
        with IPRoute(ext_ack=True) as iproute:
            return action(iproute)

    try:
        return run_in_thread(run)
    except NetlinkError as error:
        raise to_os_error(error) from error


def to_os_error(error: NetlinkError) -> OSError:
    """Convert a pyroute2 NetlinkError to an OSError with the errno and the kernel's explanation."""
    explanation = error.args[1]
    return kernel_error(error.code, "" if explanation == os.strerror(error.code) else explanation)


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
    request.update(fields, **nested(**attributes))
    request["header"].update(type=kind, flags=NLM_F_REQUEST | flags)
    request.encode()
    return bytes(request.data)


def nested(**attributes: Any) -> dict[str, Any]:
    """Build a nested netlink attribute for pyroute2 from the keyword arguments."""
    # pyroute2 omits NLA_F_NESTED, but without the flag the kernel reads IFLA_PROTINFO as a port's STP state.
    return {
        "attrs": [
            (name, value, NLA_F_NESTED if isinstance(value, dict) and "attrs" in value else 0)
            for name, value in attributes.items()
        ]
    }


def decode_reply(message_class: type[nlmsg], body: bytes) -> Any:
    """Decode the body of a netlink reply with the given pyroute2 message class."""
    reply = message_class(HEADER.pack(HEADER.size + len(body), 0, 0, 0, 0) + body)
    reply.decode()
    return reply
