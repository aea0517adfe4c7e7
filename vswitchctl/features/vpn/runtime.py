"""Keep the WireGuard device of each hub configured."""

import math
from collections import defaultdict, deque
from collections.abc import Mapping
from typing import Final

from vswitchctl.drivers.netlink.wireguard.hub import configure_hub
from vswitchctl.drivers.netlink.wireguard.hub_routes import Wiring
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.features.vpn.hub_keys import HubKeys
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.changes import Change, Kind
from vswitchctl.model.state.resources import Owner
from vswitchctl.pki.wireguard_keys import KeyPair
from vswitchctl.reconcile.feature_hooks import RuntimeHooks
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.runtime.differences import without_none
from vswitchctl.topology.queries.vpn import Hub, hubs_on
from vswitchctl.topology.similar_names import list_some

KEY_CHECK_INTERVAL: Final = 1.0
"""The seconds after which a hub uses a key file that has been put back or replaced."""


def _namespaces_of(change: Change) -> tuple[str, ...]:
    if change.kind is Kind.VETH and change.desired is not None:
        return change.desired.a.namespace, change.desired.b.namespace
    return (change.name,) if change.kind is Kind.NAMESPACE else ()


class Hubs(HostSetting[str, Hub]):
    """Configures the hubs of this host. A hub that is no longer wanted ends with its namespace."""

    name = "the VPN hubs"
    check_interval = 30.0  # WireGuard reports no changes of its settings.

    def __init__(self, keys: HubKeys) -> None:
        self._keys = keys
        self._hubs: Mapping[str, Hub] = {}
        self._key_files: list[int] = []
        self._checked = defaultdict[str, set[Wiring]](set)
        self._changed = deque[str]()

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[Hub]]:
        hubs = (hub for stored in inputs.intent.values() for hub in hubs_on(stored, inputs.host))
        namespaces = inputs.desired.netlink.namespaces
        return {
            hub.name: Wanted(hub, Owner(hub.topology, Section.TENANTS.id(hub.tenant)))
            for hub in hubs
            if hub.name in namespaces
        }

    def apply(self, difference: Mapping[str, Hub | None], inputs: SettingInputs) -> dict[str, Problem]:
        self._hubs = without_none(difference)
        self._key_files = self._read_change_times()
        for name in self._checked.keys() - self._hubs.keys():
            del self._checked[name]
        changed = {self._changed.popleft() for _ in range(len(self._changed))}
        for checked in self._checked.values():
            checked -= {wiring for wiring in checked if wiring.client.name in changed}
        return without_none({name: self._configure(hub) for name, hub in self._hubs.items()})

    def _configure(self, hub: Hub) -> Problem | None:
        problem = None
        keys: KeyPair | None = None
        try:
            try:
                keys = self._keys.read(hub.topology, hub.tenant)
            except UserError as error:  # A running hub must still forget its removed clients.
                problem = Problem("pending", str(error))
            unwired = configure_hub(hub, keys, self._checked[hub.name])
        except (VswitchctlError, OSError) as error:
            return Problem("failed", f"cannot set up the VPN hub of tenant '{hub.tenant}': {error}")
        if unwired:
            return Problem("waiting", f"the VPN hub has no link to {list_some(unwired)} yet")
        return problem

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        """Note the hubs and the clients whose devices the pass has changed, because they lose settings."""
        if not self._hubs or not pass_changes.changes:
            return False
        changed = {name for change in pass_changes.changes for name in _namespaces_of(change)}
        clients = {client.name for hub in self._hubs.values() for client in hub.clients}
        self._changed.extend(changed & clients)
        return not changed.isdisjoint(clients | self._hubs.keys())

    def _read_change_times(self) -> list[int]:
        paths = (self._keys.path(hub.topology, hub.tenant) for hub in self._hubs.values())
        return [path.stat().st_ctime_ns if path.exists() else 0 for path in paths]

    def poll(self) -> float:
        if not self._hubs:
            return math.inf
        return KEY_CHECK_INTERVAL if self._read_change_times() == self._key_files else 0.0

    def peek(self) -> float:
        return self.poll()


HOOKS = RuntimeHooks(settings=lambda context: [Hubs(HubKeys(context.state_dir))])
