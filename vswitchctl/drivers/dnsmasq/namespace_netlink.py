"""Sends netlink requests inside the namespace of a DHCP and DNS service."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import Final, TypeVar

from vswitchctl.drivers.netlink.channel import Channel, within
from vswitchctl.drivers.netns import NETNS_DIR
from vswitchctl.errors import VswitchctlError

DEVICE: Final = "eth0"
"""The service's device inside its namespace, as named in `features/dhcp/compile.py`."""

Result = TypeVar("Result")


def with_channel_in(namespace: str, action: Callable[[Channel], Result]) -> Result:
    """Call the action with a netlink channel, in a thread that has entered the namespace. Raises OSError."""
    if not (NETNS_DIR / namespace).exists():
        raise OSError(f"the namespace '{namespace}' is not on this host")
    results: list[Result] = []

    def call() -> None:
        try:
            with closing(Channel(0)) as channel:
                results.append(action(channel))
        except VswitchctlError as error:
            raise OSError(str(error)) from error

    within(namespace, call)
    return results[0]
