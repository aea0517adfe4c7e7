"""Installs and repairs the packet filter and blackhole rules that protect a DHCP and DNS service."""

import asyncio
import errno
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple

from pyroute2.netlink.rtnl import RTMGRP_IPV4_RULE, RTMGRP_IPV6_RULE, RTMGRP_LINK, RTMGRP_TC

from vswitchctl.drivers.dnsmasq.client_sockets import ClientSockets
from vswitchctl.drivers.dnsmasq.dhcp6_proxy import DHCP6_MESSAGES, Dhcp6Proxy
from vswitchctl.drivers.dnsmasq.instance import DEVICE, Instance
from vswitchctl.drivers.dnsmasq.namespace_netlink import with_channel_in
from vswitchctl.drivers.dnsmasq.no_forwarding import ip_families, stop_forwarding
from vswitchctl.drivers.dnsmasq.request_filter import install_request_filter
from vswitchctl.drivers.dnsmasq.unicast_nak import RENEWALS, refuse_outdated_renewals
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.pyroute2_calls import call_iproute
from vswitchctl.drivers.netns import NETNS_DIR, enter
from vswitchctl.errors import UserError

REPAIR_DELAY: Final = 0.1
"""The delay in seconds between a netlink notification and the repair of the packet filter.

The delay lets one repair handle a burst of changes.
"""


def protect(namespace: str) -> None:
    """Add the blackhole routing rules and the packet filter to dnsmasq's namespace, if missing.

    Raises UserError.
    """
    try:
        with_channel_in(namespace, _protect)
    except OSError as error:
        raise UserError(
            (
                "cannot add the packet filter and routing rules that protect the DHCP and DNS service in "
                f"the namespace {namespace}: {error}"
            ),
            "check that the kernel has policy routing and the modules sch_ingress and cls_bpf",
        ) from error


def _protect(channel: Channel) -> None:
    call_iproute(stop_forwarding)
    # If dnsmasq's interface does not exist yet, the packet filter is added later, when the interface appears.
    for index, name in socket.if_nameindex():
        if name == DEVICE:
            install_request_filter(channel, index)


class _Sockets(NamedTuple):
    """The sockets for netlink notifications, DHCPv4 renewals and, if the kernel has IPv6, DHCPv6."""

    changes: socket.socket
    renewals: ClientSockets
    dhcp6: ClientSockets | None


class Guard:
    """Runs three background tasks for one dnsmasq instance.

    - The first task repairs dnsmasq's packet filter and blackhole routing rules.
    - The second task sends a DHCPNAK if a client tries to renew an outdated address.
    - The third task runs the DHCPv6 proxy.
    """

    def __init__(self, instance: Instance, report: Callable[[str], None]) -> None:
        """Start the background tasks, which pass their error messages to `report`.

        Raises UserError or OSError if the sockets cannot be opened in the namespace.
        """
        with ThreadPoolExecutor(1) as thread:
            self._sockets = thread.submit(_open_sockets, instance.namespace).result()
        self._tasks = [
            asyncio.create_task(_keep_protected(instance, self._sockets.changes, report)),
            asyncio.create_task(refuse_outdated_renewals(instance, self._sockets.renewals)),
        ]
        if self._sockets.dhcp6:
            self._tasks.append(asyncio.create_task(Dhcp6Proxy(instance, self._sockets.dhcp6).run()))

    async def close(self) -> None:
        """Cancel the background tasks and close the sockets.

        An open socket would prevent the kernel from freeing a deleted network namespace.
        """
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)
        for open_socket in self._sockets:
            if open_socket:
                open_socket.close()


def _open_sockets(namespace: str) -> _Sockets:
    """Enter a namespace, and open the sockets there. The calling thread stays in the namespace."""
    enter(namespace)
    dhcp6 = ClientSockets(DHCP6_MESSAGES) if socket.AF_INET6 in ip_families() else None
    return _Sockets(changes=_open_change_socket(), renewals=ClientSockets(RENEWALS), dhcp6=dhcp6)


def _open_change_socket() -> socket.socket:
    """Open a netlink socket that reports changes to routing rules, tc filters and interfaces.

    The socket monitors the network namespace of the calling thread.
    """
    changes = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
    changes.bind((0, RTMGRP_LINK | RTMGRP_TC | RTMGRP_IPV4_RULE | RTMGRP_IPV6_RULE))
    return changes


async def _keep_protected(instance: Instance, changes: socket.socket, report: Callable[[str], None]) -> None:
    """Restore dnsmasq's packet filter and blackhole rules whenever netlink reports a change.

    New error messages are passed to `report`. An empty message means that the error has cleared.
    """
    last_failure = ""
    while True:
        failure = ""
        try:
            await asyncio.to_thread(protect, instance.namespace)
        except UserError as error:
            # Ignore a missing namespace, because the daemon recreates it if dnsmasq is still needed.
            if (NETNS_DIR / instance.namespace).exists() and instance.wanted:
                failure = str(error)
        if failure != last_failure:
            report(failure)
            last_failure = failure
        await _wait_for_changes(changes)


async def _wait_for_changes(changes: socket.socket) -> None:
    """Wait for a netlink notification, then sleep briefly and discard the rest of the burst."""
    try:
        await asyncio.get_running_loop().sock_recv(changes, 1)
        await asyncio.sleep(REPAIR_DELAY)
        while True:  # This ends with EAGAIN once the socket is empty.
            changes.recv(1)
    except OSError as error:
        if error.errno not in (errno.EAGAIN, errno.ENOBUFS):  # An empty or full socket buffer is harmless.
            raise
