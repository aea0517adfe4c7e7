"""The `Host` class, which collects the services of the daemon for use by the API routes."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial

from vswitchctl.api.tap_devices import name_tap_device
from vswitchctl.changes.cluster_progress import ClusterOperations
from vswitchctl.changes.feature_hooks import SwitchAccess
from vswitchctl.changes.past.service import HistoryService
from vswitchctl.changes.plan import Planner
from vswitchctl.changes.progress import Operations
from vswitchctl.changes.topology_files import TopologyFiles
from vswitchctl.changes.writer import TopologyWriter
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.capture.service import CaptureService
from vswitchctl.diagnostics.doctor.bundle.report import read_report
from vswitchctl.diagnostics.doctor.checks import HOST_CHECKS
from vswitchctl.diagnostics.doctor.findings import Doctor
from vswitchctl.diagnostics.flows.learned_addresses import read_neighbours
from vswitchctl.diagnostics.flows.service import FlowService
from vswitchctl.diagnostics.flows.switch_stats import SwitchStatsService
from vswitchctl.diagnostics.health.assemble import create_health_checks
from vswitchctl.diagnostics.health.check import Check, check_on_request
from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.diagnostics.health.feature_hooks import HealthSources
from vswitchctl.diagnostics.health.problem_monitor import ProblemMonitor
from vswitchctl.diagnostics.inventory.mac_table import MacTableService
from vswitchctl.diagnostics.inventory.observed import ObservedService
from vswitchctl.diagnostics.inventory.protections import ProtectionService
from vswitchctl.diagnostics.probing.local_host import LocalProbes
from vswitchctl.diagnostics.probing.service import ProbeService
from vswitchctl.diagnostics.telemetry.collector import Collector
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.rates import CounterService
from vswitchctl.diagnostics.telemetry.sums import Sums
from vswitchctl.diagnostics.tracing.dns_names import look_up_here
from vswitchctl.diagnostics.tracing.guarded_switch import GuardedSwitch
from vswitchctl.diagnostics.tracing.live_drops import LiveService
from vswitchctl.diagnostics.tracing.trace import TraceService
from vswitchctl.diagnostics.traffic.views import TrafficService
from vswitchctl.diagnostics.verification.ping_service import PingService
from vswitchctl.diagnostics.verification.proof import VerifyService
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.features.acl.audit.service import AuditService
from vswitchctl.features.acl.packet_log import AclLog
from vswitchctl.features.acl.views import AclCounterService
from vswitchctl.features.conntrack.transfer import ConnectionSender
from vswitchctl.features.conntrack.views import ConnectionService
from vswitchctl.features.dns_rules.views import LearnedAddressService
from vswitchctl.features.links.holds import LinkHolds
from vswitchctl.features.qos.views import QosCounterService
from vswitchctl.features.vpn.service import VpnService
from vswitchctl.hosts.maintenance.service import Maintenance
from vswitchctl.hosts.recovery.health import create_saved_intent_check
from vswitchctl.intent.full_replica import Database, read_including
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.intent import Stored, Unconfirmed
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.pipeline.app import App
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.settings import Settings
from vswitchctl.vms.inventory import VmService
from vswitchctl.vms.migration.destination_check import DestinationCheck, read_uplink_mtus
from vswitchctl.vms.migration.forwarding import RemoteMigrations
from vswitchctl.vms.migration.pending_rollbacks import PendingRollbacks
from vswitchctl.vms.migration.source_host import find_source_host
from vswitchctl.vms.migration.start import MigrationStarter
from vswitchctl.vms.recovery.health import create_vm_copy_check
from vswitchctl.vms.recovery.service import Recovery


class Host:
    """The services of one host's daemon, which the API routes call.

    The methods of the services are thread-safe and may block. The methods raise subclasses of
    VswitchctlError.
    """

    def __init__(  # noqa: PLR0915 - Each statement creates one capability.
        self,
        *,
        name: str,
        store: Database,
        local_store: Database,
        loop: LoopHandle,
        apps: Sequence[App],
        acl_log: AclLog,
        appctl: Unixctl,
        instruments: Instruments,
        checks: Iterable[Check],
        peers: Peers,
        hand_over: Callable[[str, str, str], None],
        aborted: Callable[[str], None],
        process_problems: Callable[[], tuple[str, ...]],
        problem_monitor: ProblemMonitor,
        maintenance: Maintenance,
        settings: Callable[[], Settings],
    ) -> None:
        """Create the services that the API routes call.

        - `store` provides the topologies of all hosts, and `local_store` provides only this host's
          topologies.
        - `checks` are the checks of the daemon itself.
        - `hand_over` and `aborted` are callbacks for the live migration of VMs. `hand_over` takes the names
          of the topology, the VM's node and the destination host.
        - `process_problems` returns the problems to show in this host's status.
        """
        self.name = name
        self.inventory = ObservedService(name, store, loop, local_store, peers, process_problems)
        self.store = store
        self.name_tap = partial(name_tap_device, loop, local_store.read)
        self.flows = FlowService(local_store, loop)
        self.planner = Planner(
            partial(read_including, store),
            loop,
            apps,
            store.basis,
            SwitchAccess(self.flows.names, appctl),
            partial(read_neighbours, loop),
        )
        self.acl_log = acl_log
        self.report = lambda: read_report(settings())
        local_operations = Operations(loop, acl_log.journal)
        self.operations = ClusterOperations(name, local_operations, store, peers.find_absent)
        self.vms = VmService(local_store, loop)
        self.writer = TopologyWriter(
            store, self.inventory, self.planner, self.operations, acl_log.journal, self.vms.convert_adoptions
        )
        self.files = TopologyFiles(store, settings().pki_dir, settings().state_dir)
        self.vpn = VpnService(local_store.read, self.files, peers, settings().state_dir)
        self.history_service = HistoryService(store)
        self.maintenance = maintenance
        self.link_holds = LinkHolds(store, local_store, loop, peers)
        self.uplink_mtus: Callable[[], dict[str, int]] = lambda: read_uplink_mtus(local_store.read(), name)

        def new_check() -> DestinationCheck:
            # `self.health` is assigned below, before the first call of this function.
            return DestinationCheck(peers, self.health.views, maintenance.hosts(), self._pending_rollbacks())

        self.migration = MigrationStarter(
            name, local_store.read, self.vms.libvirt, store, peers, hand_over, aborted, new_check
        )
        self.find_source_host = partial(find_source_host, loop.domains, local_store, store, peers)
        self.remote_migrations = partial(RemoteMigrations, local_store, peers)
        self.is_granted = local_store.is_granted
        self.recovery = Recovery(settings(), store, loop, peers)
        self.switch_stats = SwitchStatsService(self.flows.names, loop)
        self.guarded_switch = partial(GuardedSwitch, loop, appctl)
        self.mac_table = MacTableService(self.flows, loop)
        self.acl_counters = AclCounterService(store.read, loop)
        self.local_acl_counters = AclCounterService(local_store.read, loop)
        self.learned_addresses = LearnedAddressService(local_store.read, loop).views
        self.audit = AuditService(store, local_store, loop, appctl, peers, settings().state_dir)
        self.qos_counters = QosCounterService(self.flows, loop)

        def is_active_gateway(topology: str, network: str) -> bool:
            return loop.snapshot().last_pass.desired.answers_for(topology, network)

        self.conntrack = ConnectionService(self.flows.names, loop.openflow, appctl, is_active_gateway)
        sources = HealthSources(
            settings=settings,
            loop=loop,
            appctl=appctl,
            peers=peers,
            read_intent=local_store.read,
            read_names=self.flows.names,
            mac_table=self.mac_table,
            read_acceptances=local_store.acceptances,
        )
        vm_check = check_on_request(lambda _: self.vms.check(), order=1060)
        recovery_checks = create_saved_intent_check(loop), create_vm_copy_check(loop)
        further_checks = (*HOST_CHECKS, *checks, *recovery_checks, vm_check)
        self.health, self.fault_detectors = create_health_checks(sources, process_problems, further_checks)
        self.traces = TraceService(self.flows, loop, appctl, peers, store.read, self.health.views)
        self.look_up = partial(look_up_here, loop)
        self.live_drops = LiveService(self.flows, loop, appctl)
        self.captures = CaptureService(loop, store, local_store, peers)
        local_probes = LocalProbes(loop, self.flows.names)
        self.probes = ProbeService(self.traces, self.health, local_probes, local_store, peers)
        self.pings = PingService(store, local_store, peers, self.mac_table, self.probes.ping)
        # `outgoing` sends the connections of migrating VMs to their new hosts.
        self.outgoing = ConnectionSender(local_store.read, loop, appctl)
        self.traffic = TrafficService(local_store.read, self.conntrack.connections, self.live_drops.recent)
        self.counters = CounterService(self.flows, loop)
        self.collector = Collector(
            self.counters,
            loop,
            store,
            local_operations.running,
            acl_log.journal,
            instruments,
            self.health.views,
            problem_monitor,
            Sums(self.counters, loop, settings().run_dir),
        )
        self.protections = ProtectionService(local_store.read, loop)
        self._doctor = Doctor(sources, self.health, self.protections.views)
        self.verification = VerifyService(
            self.flows, loop, appctl, peers, store.read, self.protections.views, self.health.views
        )

    def _pending_rollbacks(self) -> PendingRollbacks:
        def propose(change: Unconfirmed) -> Stored:
            return self.planner.propose(self.writer.rollback_request(change)).candidate

        return PendingRollbacks(self.store.unconfirmed(), propose)

    def doctor(self) -> tuple[FindingView, ...]:
        """Run the diagnostic checks of this host. A check that cannot run is reported as a problem."""
        findings = self._doctor.diagnose(self.health.faults(), (detect() for detect in self.fault_detectors))
        return tuple(finding for finding in findings if not self.maintenance.explains(finding))

    def find_errors(self, parts: Sequence[Fault], detections: Iterable[Detection]) -> list[FindingView]:
        """Return the errors that `doctor` would report, without its slow search for warnings."""
        findings = self._doctor.diagnose(parts, detections, only_errors=True)
        return [finding for finding in findings if finding.level == "error"]
