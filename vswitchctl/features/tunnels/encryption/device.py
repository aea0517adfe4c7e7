"""Exchange WireGuard keys through the database, and keep the WireGuard device configured."""

import math
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from vswitchctl.drivers.netlink.wireguard.device import DeviceSpec, configure_device, delete_device
from vswitchctl.drivers.netlink.wireguard.requirements import (
    check_loopback_is_private,
    check_wireguard_is_available,
)
from vswitchctl.errors import Conflict, VswitchctlError
from vswitchctl.features.tunnels.encryption.keys import KeyFiles
from vswitchctl.features.tunnels.encryption.peers import choose_peers
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.datapath_limits import ENCRYPTION
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.runtime.differences import without_none
from vswitchctl.topology.queries.encryption import (
    EncryptedMesh,
    encrypted_overlays,
    find_encrypted_mesh,
    inner_address,
)
from vswitchctl.topology.queries.infrastructure import infrastructure

KEY_CHECK_INTERVAL: Final = 1.0
"""The interval, in seconds, at which the setting looks for new public keys in the replica of the database."""


def userspace_error(bridge: str) -> Conflict:
    """Return the error for encrypted tunnels on a bridge that uses the userspace datapath."""
    return Conflict(
        f"bridge '{bridge}' uses the userspace datapath, which {ENCRYPTION.effect}", ENCRYPTION.remedy
    )


class WireGuardDevice(HostSetting[str, EncryptedMesh]):
    """Configures the WireGuard device that all encrypted topologies share. Each topology is an item.

    The flows need not wait for the device, because an encrypted tunnel carries no packets without it.
    """

    name = "the encrypted tunnels"
    check_interval = 10.0  # WireGuard reports no changes of its settings.

    def __init__(self, store: IntentDatabase, state_dir: Path) -> None:
        self._store = store
        self._files = KeyFiles(state_dir)
        self._published_keys: Mapping[str, str] | None = None
        self._may_have_device = True

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[EncryptedMesh]]:
        wanted = {}
        for name, stored in sorted(inputs.intent.items()):
            if not encrypted_overlays(stored.topology):
                continue
            mesh = find_encrypted_mesh(infrastructure(stored.topology), inputs.host)
            if mesh:
                wanted[name] = Wanted(mesh, Owner(name, Section.HOSTS.id(inputs.host)))
        return wanted

    def apply(
        self, difference: Mapping[str, EncryptedMesh | None], inputs: SettingInputs
    ) -> dict[str, Problem]:
        meshes = without_none(difference)
        if not meshes:
            if self._may_have_device:
                delete_device()
                self._may_have_device = False
            return {}
        self._published_keys = self._store.tunnel_keys()
        try:
            problems = self._configure(inputs.host, meshes, self._published_keys)
        except (VswitchctlError, OSError) as error:
            problems = dict.fromkeys(
                meshes, Problem("failed", f"cannot set up the encrypted tunnels: {error}")
            )
        bridges = inputs.desired.ovs.bridges
        userspace = {name for name, bridge in bridges.items() if ENCRYPTION.applies(bridge.datapath_type)}
        for name, mesh in meshes.items():
            unusable = mesh.bridges & userspace
            if unusable:
                problems[name] = Problem("failed", str(userspace_error(min(unusable))))
        return problems

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        """Check for a changed bridge, or for a failed tunnel, which may mean that the device was changed."""
        if not self._may_have_device or before.ovs is None or after.ovs is None:
            return False
        return before.ovs.down != after.ovs.down or before.desired.ovs.bridges != after.desired.ovs.bridges

    def poll(self) -> float:
        if not self._may_have_device:
            return math.inf
        return KEY_CHECK_INTERVAL if self._store.tunnel_keys() == self._published_keys else 0.0

    def describe_waiting(self, value: EncryptedMesh) -> str:
        return "WireGuard is not configured for the encrypted tunnels yet"

    def _configure(
        self, host: str, meshes: Mapping[str, EncryptedMesh], published_keys: Mapping[str, str] | None
    ) -> dict[str, Problem]:
        """Configure the device, publish this host's key, and return the problems by topology name.

        `published_keys` is None if the database is unreachable. The keys on the disk are then used instead.
        """
        check_wireguard_is_available()
        own_keys = self._files.load_key_pair()
        saved_keys = self._files.load_peer_keys()
        keys = {**(saved_keys if published_keys is None else published_keys), host: own_keys.public}
        peers, problems = choose_peers(host, meshes, keys, saved_keys)
        self._may_have_device = True
        spec = DeviceSpec(
            private_key=own_keys.private,
            public_key=own_keys.public,
            address=inner_address(host),
            mtu=max(mesh.mtu for mesh in meshes.values()),
            udp_ports=frozenset(port for mesh in meshes.values() for port in mesh.udp_ports),
            peers=tuple(peers.values()),
        )
        configure_device(spec)
        if published_keys is not None:
            self._store.publish_tunnel_key(own_keys.public)
            used_keys = {name: peer.public_key for name, peer in peers.items()}
            if used_keys != saved_keys:
                self._files.save_peer_keys(used_keys)
        check_loopback_is_private()
        return problems
