"""Read and write the keys and peers of a WireGuard device (include/uapi/linux/wireguard.h of Linux)."""

import logging
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from pyroute2 import WireGuard

from vswitchctl.topology.queries.encryption import WIREGUARD_DEVICE, WIREGUARD_PORT

LOG = logging.getLogger(__name__)


class Peer(NamedTuple):
    """Another host, with its underlay address (`endpoint`) and its `address` inside WireGuard."""

    public_key: str
    endpoint: str
    address: str


@dataclass
class Settings:
    """The settings that the kernel reports. The dictionaries are indexed by the public key of a peer."""

    public_key: str = ""
    port: int = 0
    endpoints: dict[str, tuple[str, int]] = field(default_factory=dict)
    allowed_ips: dict[str, list[str]] = field(default_factory=dict)
    handshakes: dict[str, int] = field(default_factory=dict)
    """The time of the last handshake in seconds since 1970, or 0 if there was none."""


def correct_settings(
    wireguard: WireGuard, private_key: str, public_key: str, peers: Collection[Peer]
) -> bool:
    """Correct the key, port and peers of the device, and return whether anything differed.

    Correct peers are left alone, so that they keep their sessions.
    """
    current = read_settings(wireguard, WIREGUARD_DEVICE)
    has_changed = (current.public_key, current.port) != (public_key, WIREGUARD_PORT)
    if has_changed:
        wireguard.set(WIREGUARD_DEVICE, private_key=private_key, listen_port=WIREGUARD_PORT)
    for key in current.allowed_ips.keys() - {peer.public_key for peer in peers}:
        LOG.info("removing the WireGuard peer with the public key %s", key)
        wireguard.set(WIREGUARD_DEVICE, peer={"public_key": key, "remove": True})
        has_changed = True
    for key, endpoint, address in peers:
        allowed_ips = [f"{address}/32"]
        is_missing = current.allowed_ips.get(key) != allowed_ips
        if is_missing or current.endpoints.get(key) != (endpoint, WIREGUARD_PORT):
            settings = {"public_key": key, "endpoint_addr": endpoint, "endpoint_port": WIREGUARD_PORT}
            if is_missing:
                LOG.info("adding the WireGuard peer %s with the public key %s", endpoint, key)
                settings |= {"allowed_ips": allowed_ips, "replace_allowed_ips": True}
            wireguard.set(WIREGUARD_DEVICE, peer=settings)
        # A changed endpoint is not drift, because WireGuard updates it from the packets of the peer.
        has_changed |= is_missing
    return has_changed


def read_settings(wireguard: WireGuard, device: str) -> Settings:
    """Read the device's settings. The kernel may spread even one peer over several replies."""
    settings = Settings()
    for reply in wireguard.info(device):
        settings.public_key = reply.get_attr("WGDEVICE_A_PUBLIC_KEY", b"").decode() or settings.public_key
        settings.port = reply.get_attr("WGDEVICE_A_LISTEN_PORT", settings.port)
        for peer in reply.get_attr("WGDEVICE_A_PEERS") or ():
            key = peer.get_attr("WGPEER_A_PUBLIC_KEY").decode()
            subnets = peer.get_attr("WGPEER_A_ALLOWEDIPS") or ()
            settings.allowed_ips.setdefault(key, []).extend(subnet["addr"] for subnet in subnets)
            handshake = peer.get_attr("WGPEER_A_LAST_HANDSHAKE_TIME")
            if handshake:
                settings.handshakes[key] = handshake["tv_sec"]
            endpoint = peer.get_attr("WGPEER_A_ENDPOINT")
            if endpoint:
                settings.endpoints[key] = endpoint["addr"], endpoint["port"]
    return settings
