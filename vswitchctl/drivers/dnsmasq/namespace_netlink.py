"""Sends netlink requests inside the namespace of a DHCP and DNS service."""

from collections.abc import Callable
from contextlib import closing

from pyroute2 import IPRoute

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.pyroute2_calls import (
    call_iproute,
)
from vswitchctl.drivers.netns import NETNS_DIR, run_in_namespace
from vswitchctl.errors import VswitchctlError


def with_iproute_in[Result](namespace: str, action: Callable[[IPRoute], Result]) -> Result:
    """Call `action` with a pyroute2 IPRoute socket inside a network namespace.

    The call runs in a separate thread. Raises OSError.
    """
    _require_namespace(namespace)
    return run_in_namespace(namespace, lambda: call_iproute(action))


def with_channel_in[Result](namespace: str, action: Callable[[Channel], Result]) -> Result:
    """Call `action` with a netlink socket inside a network namespace.

    The call runs in a separate thread. Raises OSError.
    """
    _require_namespace(namespace)

    def call() -> Result:
        try:
            with closing(Channel(0)) as channel:
                return action(channel)
        except VswitchctlError as error:
            raise OSError(str(error)) from error

    return run_in_namespace(namespace, call)


def _require_namespace(namespace: str) -> None:
    if not (NETNS_DIR / namespace).exists():
        raise OSError(f"the namespace '{namespace}' is not on this host")
