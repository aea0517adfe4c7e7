"""Keep the host's settings for the adopted networks, and prepare the moves of their VMs."""

from collections.abc import Iterator
from typing import Any

from vswitchctl.drivers.libvirt.hooks import serves_system_vms
from vswitchctl.features.adoption.held_nics import HeldNics
from vswitchctl.features.adoption.holding_hook import HoldingHook
from vswitchctl.features.adoption.link_filter import LinkFilter
from vswitchctl.features.adoption.open_connections import keep_open_connections
from vswitchctl.features.adoption.static_hosts import StaticHosts
from vswitchctl.reconcile.feature_hooks import RuntimeHooks, SettingContext
from vswitchctl.reconcile.host_setting import HostSetting


def create_settings(context: SettingContext) -> Iterator[HostSetting[Any, Any]]:
    if context.libvirt is not None:
        if serves_system_vms(context.libvirt.uris):
            yield HeldNics()
            yield HoldingHook()
        yield LinkFilter()
        yield StaticHosts(context.store.history)


HOOKS = RuntimeHooks(settings=create_settings, before_move=keep_open_connections)
