"""Sends netlink requests inside the namespace of a DHCP and DNS service."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Final, TypeVar

from pyroute2.netlink import NLM_F_ACK, NLM_F_REQUEST

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import HEADER
from vswitchctl.drivers.netns import enter
from vswitchctl.errors import VswitchctlError

DEVICE: Final = "eth0"
"""The service's device inside its namespace, as named in `compiler/network_services.py`."""

Result = TypeVar("Result")


def with_channel_in(namespace: str, action: Callable[[Channel], Result]) -> Result:
    """Call the action with a netlink channel, in a thread that has entered the namespace. Raises OSError."""

    def enter_and_call() -> Result:
        try:
            enter(namespace)
            with closing(Channel(0)) as channel:
                return action(channel)
        except VswitchctlError as error:
            raise OSError(str(error)) from error

    with ThreadPoolExecutor(1) as thread:  # The thread stays in the namespace, so it must not be reused.
        return thread.submit(enter_and_call).result()


def send_request(channel: Channel, message_type: int, flags: int, body: bytes) -> bytes:
    """Send one request, and return the body of the reply. Raises OSError if the kernel refuses."""
    header = HEADER.pack(HEADER.size + len(body), message_type, NLM_F_REQUEST | NLM_F_ACK | flags, 0, 0)
    return channel.ask(header + body)
