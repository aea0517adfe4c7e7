"""Define the libvirt networks, report the NICs that join them, set MTUs and publish DHCP leases."""

from collections.abc import Iterator
from typing import Any

from vswitchctl.features.libvirt_networks.definitions import NetworkDefinitions
from vswitchctl.features.libvirt_networks.device_mtus import DeviceMtus
from vswitchctl.features.libvirt_networks.joined_nic_reports import JoinedNicReporter
from vswitchctl.features.libvirt_networks.leases import PublishedLeases
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, RuntimeHooks, SettingContext
from vswitchctl.reconcile.host_setting import HostSetting


def create_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    yield JoinedNicReporter(context.loop.host, context.store, context.loop, context.record_event)


def create_settings(context: SettingContext) -> Iterator[HostSetting[Any, Any]]:
    if context.libvirt is not None:
        yield NetworkDefinitions(context.libvirt)
        yield DeviceMtus(context.run_dir)
        yield PublishedLeases()


HOOKS = RuntimeHooks(workers=create_workers, settings=create_settings)
