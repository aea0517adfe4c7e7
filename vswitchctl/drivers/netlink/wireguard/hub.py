"""Create the WireGuard device of a VPN hub, and keep its keys and the routes of its clients."""

import logging
import os
import socket
from collections.abc import Callable, Collection
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from pyroute2 import IPRoute, WireGuard

from vswitchctl.drivers.netlink.pyroute2_calls import call_iproute, call_socket
from vswitchctl.drivers.netlink.wireguard import hub_routes, userspace
from vswitchctl.drivers.netlink.wireguard.requirements import check_port, has_module
from vswitchctl.drivers.netlink.wireguard.settings import Settings, read_settings
from vswitchctl.drivers.netlink.wireguard.userspace import UserspaceDevice
from vswitchctl.drivers.netns import open_namespace, run_in_namespace
from vswitchctl.errors import Conflict
from vswitchctl.pki.wireguard_keys import KeyPair
from vswitchctl.topology.queries.vpn import TUNNEL_MTU, Hub

LOG = logging.getLogger(__name__)

SESSION_LIFETIME: Final = timedelta(seconds=180)
"""WireGuard drops all packets this long after the last handshake (Reject-After-Time in its white paper)."""


class KernelDevice:
    """A device of the kernel in the namespace of the same name. All methods may raise OSError."""

    def __init__(self, name: str) -> None:
        self._name = name

    def read(self) -> Settings:
        return self._call(lambda wireguard: read_settings(wireguard, self._name))

    def listen(self, private_key: str, port: int) -> None:
        self._call(lambda wireguard: wireguard.set(self._name, private_key=private_key, listen_port=port))

    def remove_peer(self, key: str) -> None:
        self._call(lambda wireguard: wireguard.set(self._name, peer={"public_key": key, "remove": True}))

    def set_peer(self, key: str, prefixes: Collection[str]) -> None:
        peer = {"public_key": key, "allowed_ips": list(prefixes), "replace_allowed_ips": True}
        self._call(lambda wireguard: wireguard.set(self._name, peer=peer))

    def _call[Result](self, action: Callable[[WireGuard], Result]) -> Result:
        return run_in_namespace(self._name, lambda: call_socket(WireGuard, action))


type Device = KernelDevice | UserspaceDevice


def check_support() -> None:
    """Raise Conflict if this host cannot run a hub."""
    if not has_module() and userspace.find_program() is None:
        raise Conflict(
            "the kernel does not support WireGuard",
            "install a kernel that has the module 'wireguard', or the program wireguard-go",
        )


def find_device(name: str) -> Device | None:
    """Return the device of the hub with this name, or None if it does not exist."""

    def read_kind(iproute: IPRoute) -> str:
        (link,) = iproute.link("get", index=socket.if_nametoindex(name))
        return str(link.get(("linkinfo", "kind")))

    with suppress(OSError):
        kind = run_in_namespace(name, lambda: call_iproute(read_kind))
        return KernelDevice(name) if kind == "wireguard" else UserspaceDevice(name)
    return None


def read_handshakes(name: str) -> dict[str, datetime]:
    """Return the time of the last handshake of each key that has had one with a hub."""
    device = find_device(name)
    with suppress(OSError):  # The hub is just ending.
        seconds = {} if device is None else device.read().handshakes
        return {key: datetime.fromtimestamp(time, UTC) for key, time in seconds.items() if time}
    return {}


def is_recent(handshake: datetime | None) -> bool:
    return handshake is not None and datetime.now(UTC) - handshake <= SESSION_LIFETIME


def _create_device(hub: Hub) -> Device:
    """Create the device from the host's namespace, so that its UDP socket stays in that namespace."""
    check_support()
    check_port(hub.port)
    LOG.info("creating the WireGuard device %s", hub.name)
    program = None if has_module() else userspace.find_program()
    namespace = open_namespace(hub.name)
    try:
        if program is None:
            settings = {"kind": "wireguard", "mtu": TUNNEL_MTU, "net_ns_fd": namespace}
            call_iproute(lambda ip: ip.link("add", ifname=hub.name, **settings))
            return KernelDevice(hub.name)
        with suppress(OSError):  # A crash may have left the device on the host.
            socket.if_nametoindex(hub.name)
            program = None
        if program is not None:
            userspace.start(program, hub.name)
        index = socket.if_nametoindex(hub.name)
        call_iproute(lambda ip: ip.link("set", index=index, net_ns_fd=namespace))
        return UserspaceDevice(hub.name)
    finally:
        os.close(namespace)


def configure_hub(hub: Hub, keys: KeyPair | None, checked: set[hub_routes.Wiring]) -> list[str]:
    """Correct a hub, and return the clients that have no wire yet. Raises OSError and VswitchctlError.

    Without `keys`, a running device keeps its own, and none is created. Correct peers are left alone, so that
    they keep their sessions. `hub_routes.correct_routes` explains `checked`.
    """
    device = find_device(hub.name)
    if device is None:
        if keys is None:
            return []
        device = _create_device(hub)
    current = device.read()
    for key in current.allowed_ips.keys() - {client.key for client in hub.clients}:
        LOG.info("removing the VPN client with the public key %s", key)
        device.remove_peer(key)
    if keys is not None and (current.public_key, current.port) != (keys.public, hub.port):
        if current.port != hub.port:
            check_port(hub.port)
        if current.public_key != keys.public:
            # With a new key, WireGuard only stops sending in its old sessions, and still receives in them
            # (wg_noise_expire_current_peer_keypairs in Linux). Removing a peer ends them.
            for client in hub.clients:
                if current.allowed_ips.pop(client.key, None) is not None:
                    device.remove_peer(client.key)
        device.listen(keys.private, hub.port)
    for client in hub.clients:
        if set(current.allowed_ips.get(client.key, ())) != client.prefixes:
            LOG.info("admitting the VPN client %s with the public key %s", client.name, client.key)
            device.set_peer(client.key, client.prefixes)
    return hub_routes.correct_routes(hub, checked)
