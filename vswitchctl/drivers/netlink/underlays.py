"""Configure the IP address of the host's tunnel endpoint (VTEP).

vswitchctl adds the VTEP address to the NIC that carries the tunnels, unless the NIC already has it. The
attribute IFA_PROTO marks the address as added by vswitchctl.

The userspace datapath of Open vSwitch looks for the VTEP address on the bridge's Linux interface. With that
datapath, the address is therefore added to the bridge's interface too. The interface carries no traffic: it
stays down and has no routes in any table (see `drivers/tunnel_routes.py`).
"""

import errno
import socket
import time
from collections.abc import Sequence
from ipaddress import ip_interface
from typing import NamedTuple

from pyroute2.netlink import rtnl
from pyroute2.netlink.rtnl.rtmsg import rtmsg

from vswitchctl.drivers.netlink import message
from vswitchctl.drivers.netlink.addresses import set_addresses
from vswitchctl.drivers.netlink.pyroute2_calls import (
    encode_request,
)
from vswitchctl.drivers.netlink.requests import Batch, Work
from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.resources import ROOT, RouteSpec, UnderlaySpec
from vswitchctl.runtime.time_scale import scaled

LOCAL_ROUTE_TIMEOUT = scaled(1.0)
"""The driver waits this many seconds for the kernel to add the local route of a new address.

For IPv6, the kernel adds the route from a work queue after it has replied, even without duplicate address
detection (addrconf_dad_work in net/ipv6/addrconf.c).
"""


class _TunnelBridge(NamedTuple):
    """The Linux interface of a bridge that carries tunnels."""

    ifindex: int
    previous_addresses: frozenset[str]


def set_underlays(work: Work, changes: Sequence[Change]) -> None:
    """Configure the IP addresses and routes of the devices that carry tunnel traffic."""
    batch = Batch()
    root = work.host.contents[ROOT]
    bridges: dict[object, _TunnelBridge] = {}  # Indexed by the key of the change.
    for change in changes:
        spec: UnderlaySpec = change.desired
        bridge_name = str(change.key)
        names = [spec.device, bridge_name] if spec.has_bridge else [spec.device]
        missing = [name for name in names if work.host.link(ROOT, name) is None]
        if missing:
            work.fail(change, f"device '{missing[0]}' does not exist yet")
            continue
        batch.add(change, message.set_link(spec.device, up=True))
        device = root.links[spec.device].index
        present = root.global_addresses.get(device, frozenset())
        added_by_us = root.added_addresses.get(device, frozenset())
        foreign = present - added_by_us  # Addresses that another program has added are left alone.
        set_addresses(change, device, spec.on_device - foreign, added_by_us, batch)
        if spec.has_bridge:
            bridge_index = root.links[bridge_name].index
            on_bridge = root.global_addresses.get(bridge_index, frozenset())
            set_addresses(change, bridge_index, spec.addresses, on_bridge, batch, routed=False)
            bridges[change.key] = _TunnelBridge(bridge_index, previous_addresses=on_bridge)
        former_routes = frozenset[RouteSpec]() if change.observed is None else change.observed.kernel_routes
        _set_routes(change, former_routes, spec.kernel_routes, batch)
    work.send(ROOT, batch)
    for change in work.not_failed(change for change in changes if change.key in bridges):
        bridge = bridges[change.key]
        for address in change.desired.addresses:
            timeout = 0 if address in bridge.previous_addresses else LOCAL_ROUTE_TIMEOUT
            _delete_local_route(work, change, bridge.ifindex, address, timeout)
    work.done(len(changes))


def _local_route_deletion(index: int, address: str) -> bytes:
    """Return the netlink request that deletes an IP address's route from the `local` routing table."""
    ip = ip_interface(address).ip
    fields = {
        "family": socket.AF_INET if ip.version == 4 else socket.AF_INET6,
        "dst_len": ip.max_prefixlen,
        "table": message.RT_TABLE_LOCAL,
        "scope": message.RT_SCOPE_HOST,
        "type": message.RTN_LOCAL,
    }
    return encode_request(rtmsg, rtnl.RTM_DELROUTE, fields, {"RTA_DST": str(ip), "RTA_OIF": index})


def _delete_local_route(work: Work, change: Change, index: int, address: str, timeout: float) -> None:
    """Delete an IP address's route from the `local` routing table.

    The kernel may not have added the route yet, so retry for up to `timeout` seconds.
    """
    request = _local_route_deletion(index, address)
    deadline = time.monotonic() + timeout
    while True:
        (error,) = work.host.channels[ROOT].run([request])
        if error is None:
            return
        if error.errno != errno.ESRCH:  # ESRCH means that the route does not exist.
            reason = (
                f"the kernel refused to delete the local route to address {address} ({change.kind} "
                f"'{change.name}'). The error is: {error.strerror}"
            )
            work.fail(change, reason)
            return
        if time.monotonic() >= deadline:
            return
        time.sleep(0.001)


def clear_underlays(work: Work, changes: Sequence[Change]) -> None:
    """Delete the addresses and routes that vswitchctl has added to underlay devices."""
    batch = Batch()
    for change in changes:
        device = work.host.link(ROOT, change.observed.device)
        if device is not None:
            added_by_us = work.host.contents[ROOT].added_addresses.get(device.index, frozenset())
            _set_routes(change, change.observed.kernel_routes, frozenset(), batch)
            set_addresses(change, device.index, frozenset(), added_by_us, batch)
    work.send(ROOT, batch)
    work.done(len(changes))


def _set_routes(
    change: Change, present: frozenset[RouteSpec], wanted: frozenset[RouteSpec], batch: Batch
) -> None:
    """Add netlink requests to `batch` that delete vswitchctl's stale routes and add missing routes.

    A route that seems to be missing may still exist, because the kernel can keep a route after the related IP
    address is removed. Each request to add a route is therefore preceded by a request to delete it.
    """
    for route in sorted(present ^ wanted, key=str):
        name = f"route {route.to} via {route.via}"
        batch.add(change, message.route(route, add=False), (errno.ESRCH,), name)
        if route in wanted:
            batch.add(change, message.route(route, add=True), part=name)
