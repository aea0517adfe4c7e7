"""Assemble the recovery feature, whose API calls and background workers share their observations."""

from collections.abc import Iterator

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.hosts.recovery.dead_hosts import DeadHosts
from vswitchctl.hosts.recovery.saved_intent import SavedIntent
from vswitchctl.hosts.recovery.signs_of_life import Witness
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.views.recovery import LivenessView, ReleaseView
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.settings import Settings
from vswitchctl.vms.recovery.duplicate_vms import DuplicateVms
from vswitchctl.vms.recovery.finished_migrations import FinishedMigrations, ReleasedVms
from vswitchctl.vms.recovery.release import release_vm
from vswitchctl.vms.recovery.restarted_vms import RestartedVms
from vswitchctl.vms.recovery.stopped_daemons import StoppedDaemons


class Recovery:
    """The thread-safe service for recovery. `store` provides the topologies of all hosts."""

    def __init__(self, settings: Settings, store: Database, loop: LoopHandle, peers: Peers) -> None:
        self._state_dir = settings.state_dir
        self._store = store
        self._witness = Witness(loop, peers, store.read)
        self._dead_hosts = DeadHosts(settings, peers, self._witness)
        self._stopped_daemons = StoppedDaemons(peers, settings.libvirts)

    def observe(self, host: str) -> LivenessView:
        """Return whether this host sees a sign of life from another host."""
        return self._witness.observe(host)

    def release(self, domain: str) -> ReleaseView:
        """Release the NICs of a VM that was lost with its host."""
        return release_vm(self._store, self._dead_hosts.judge, domain)

    def create_workers(self, context: RuntimeContext) -> Iterator[BackgroundWorker]:
        """Create the background workers, without starting them."""
        store = context.store
        record_event = context.record_event
        duplicates = DuplicateVms(store, context.loop, context.peers, record_event)
        yield duplicates
        yield RestartedVms(
            store, self._store, self._witness, self._dead_hosts, self._stopped_daemons, record_event
        )
        yield FinishedMigrations(store, self._store, lambda: self._dead_hosts.is_member)
        yield ReleasedVms(store, lambda: self._dead_hosts.is_member)
        yield SavedIntent(store, context.loop, self._state_dir, duplicates.require_admission)
