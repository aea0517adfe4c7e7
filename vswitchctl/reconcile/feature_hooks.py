"""Define the hooks with which a feature's `runtime.py` runs background work in the daemon."""

from collections.abc import Callable, Iterable, Iterator, Set
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, Protocol

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.drivers.libvirt import LibvirtDriver
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.feature import Hooks, load_hooks
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.events import NewEvent
from vswitchctl.reconcile.announcer import AnnouncementSource, Announcer
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.host_setting import HostSetting
from vswitchctl.reconcile.protocol import Ovs
from vswitchctl.reconcile.snapshot import SubmittedFacts


class BackgroundWorker(Protocol):
    """A background task with its own thread.

    To follow changes, the task must inherit from `PassWorker` or `DatabaseWorker`.
    """

    def start(self) -> None: ...

    def close(self) -> None: ...


@dataclass(frozen=True, kw_only=True)
class RuntimeContext:
    """The parts of the daemon that background workers may use."""

    loop: LoopHandle
    store: IntentDatabase
    """The database from which workers read this host's topologies."""
    peers: Peers
    appctl: Unixctl
    state_dir: Path
    """The directory for files that must survive a reboot."""
    record_event: Callable[[NewEvent], object]


@dataclass(frozen=True, kw_only=True)
class SettingContext:
    """The drivers that host settings may use."""

    ovs: Ovs
    ovs_remote: Callable[[], str]
    libvirt: LibvirtDriver | None
    store: IntentDatabase
    appctl: Unixctl
    state_dir: Path
    run_dir: Path
    connection_limits: str = "auto"
    """The setting that selects when conntrack zones have limits."""


@dataclass(frozen=True, kw_only=True)
class TapMove:
    """The moment before a reconcile pass takes TAP devices out of the Linux bridges of other programs."""

    intent: Intent
    linux_bridges: Set[str]
    openflow: OpenFlowDriver


@dataclass(frozen=True, kw_only=True)
class RuntimeHooks(Hooks):
    """The hooks for a feature's work in the daemon, which calls each factory once at startup."""

    module: ClassVar[str] = "runtime"

    workers: Callable[[RuntimeContext], Iterable[BackgroundWorker]] = lambda _: ()
    """This hook creates the feature's background workers, which the daemon starts and closes."""
    announcements: Callable[[RuntimeContext], Iterable[AnnouncementSource[Any]]] = lambda _: ()
    """This hook creates the feature's sources of address announcements, such as gratuitous ARP."""
    settings: Callable[[SettingContext], Iterable[HostSetting[Any, Any]]] = lambda _: ()
    """This hook creates the feature's host settings, which one runner applies and reports."""
    saved_facts: Callable[[Path], SubmittedFacts] = lambda _: {}
    """This hook reads the facts that the first reconcile pass needs from the state directory."""
    before_move: Callable[[TapMove], None] = lambda _: None
    """This hook prepares a move of TAP devices. The pass waits for it, so it must be quick and not raise."""


def restore_facts(loop: LoopHandle, state_dir: Path) -> None:
    """Submit the facts that the features have saved. Call this function before the loop starts."""
    for hooks in load_hooks(RuntimeHooks).values():
        for fact, value in hooks.saved_facts(state_dir).items():
            loop.submit(fact, value)


def prepare_move(move: TapMove) -> None:
    for hooks in load_hooks(RuntimeHooks).values():
        hooks.before_move(move)


def create_feature_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    """Create the workers and the announcers of all features, without starting them."""
    for hooks in load_hooks(RuntimeHooks).values():
        yield from hooks.workers(context)
        for source in hooks.announcements(context):
            yield Announcer(context.loop, source)


def create_host_settings(context: SettingContext) -> list[HostSetting[Any, Any]]:
    """Create the host settings of all features."""
    return [setting for hooks in load_hooks(RuntimeHooks).values() for setting in hooks.settings(context)]
