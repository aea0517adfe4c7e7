"""Use pyroute2 for infrequent netlink requests.

Use `call_iproute` for a standalone request. To send a request through a `Channel`, use pyroute2's message
classes with `encode_request` and `decode_reply`. The request then runs in the channel's namespace and keeps
its position in a batch. A channel also repeats an interrupted dump, which pyroute2 does not do.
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
    """Convert pyroute2's error to the error that a `Channel` reports for the same reply."""
    explanation = error.args[1]
    return kernel_error(error.code, "" if explanation == os.strerror(error.code) else explanation)


def encode_request(
    message_class: type[nlmsg],
    kind: int,
    fields: Mapping[str, int],
    attributes: Mapping[str, Any],
    flags: int = NLM_F_ACK,
) -> bytes:
    """Encode a request without a sequence number. The flags for a `Channel` must include NLM_F_ACK."""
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
    """Decode a reply that a `Channel` has returned without its netlink header."""
    reply = message_class(HEADER.pack(HEADER.size + len(body), 0, 0, 0, 0) + body)
    reply.decode()
    return reply
