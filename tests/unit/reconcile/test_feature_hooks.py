"""The daemon finds the background work of the features without naming them."""

from pathlib import Path
from types import SimpleNamespace

from vswitchctl.feature import FEATURES_PACKAGE
from vswitchctl.features.acl.audit.service import AuditService
from vswitchctl.reconcile.announcer import AnnouncementSource, Announcer
from vswitchctl.reconcile.feature_hooks import (
    RuntimeContext,
    SettingContext,
    create_feature_workers,
    create_host_settings,
)
from vswitchctl.reconcile.host_setting import HostSetting
from vswitchctl.reconcile.workers import DatabaseWorker, PassWorker
from vswitchctl.runtime.worker import Worker
from vswitchctl.settings import Settings
from vswitchctl.vms.recovery.service import Recovery


def feature_subclasses(base: type) -> set[type]:
    return {
        subclass
        for subclass in base.__subclasses__()
        if subclass.__module__.startswith((FEATURES_PACKAGE, "vswitchctl.vms.recovery"))
    }


def test_the_hooks_create_every_worker_and_an_announcer_for_every_source(tmp_path: Path) -> None:
    context = RuntimeContext(
        loop=SimpleNamespace(host="hv1", snapshot=None),
        store=SimpleNamespace(read=dict, watch_unsaved=print, end_obsolete_holds=print),
        peers=None,
        appctl=None,
        state_dir=tmp_path,
        record_event=print,
    )
    created = [type(worker) for worker in create_feature_workers(context)]
    # The recovery workers share their observations with the API, so the API's service creates them.
    recovery = Recovery(Settings(state_dir=tmp_path), context.store, context.loop, context.peers)
    created += map(type, recovery.create_workers(context))
    # The same applies to the worker that keeps the audit records.
    audit = AuditService(context.store, context.store, context.loop, None, None, tmp_path)
    created.append(type(audit.recorder))
    for base in Worker, PassWorker, DatabaseWorker:
        assert set(created) >= feature_subclasses(base) > set()
    assert created.count(Announcer) == len(feature_subclasses(AnnouncementSource)) > 0


def test_the_hooks_create_every_host_setting(tmp_path: Path) -> None:
    context = SettingContext(
        ovs=None,
        ovs_remote=str,
        libvirt=SimpleNamespace(uris=("qemu:///system",)),
        store=SimpleNamespace(history=list),
        appctl=None,
        state_dir=tmp_path,
        run_dir=tmp_path,
    )
    assert set(map(type, create_host_settings(context))) == feature_subclasses(HostSetting) > set()
