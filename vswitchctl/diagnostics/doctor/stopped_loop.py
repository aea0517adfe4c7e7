"""Stand in for the reconcile loop while the daemon is stopped or hangs, so that the same checks can run."""

from contextlib import ExitStack, closing, suppress
from functools import cached_property
from typing import Any, Self, cast

from vswitchctl.compiler.wiring import compile_wiring
from vswitchctl.diagnostics.health.feature_hooks import HealthSources
from vswitchctl.drivers.dnsmasq.instance import DIRECTORY, list_instances
from vswitchctl.drivers.netlink import NetlinkDriver
from vswitchctl.drivers.ovsdb.driver import OvsdbDriver
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import VswitchctlError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.link_verdicts import LinkVerdicts, PortVerdict, Symptom
from vswitchctl.model.state.resources import DesiredState, Facts, PortKey, ServiceSpec, parse_owner
from vswitchctl.reconcile.passes import Outcome, Pass, Watcher
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings
from vswitchctl.topology.graph.paths import pair

DATABASE_TIMEOUT = scaled(3.0)
"""`vswitchctl doctor` waits this many seconds for the reply of a database."""


class StoppedLoop:
    """Has the part of `LoopHandle` that a check may use without the daemon. Drivers open on first use."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.host = settings.host
        self._stack = ExitStack()
        self._intent: Intent = {}
        self._snapshot = Snapshot()

    def close(self) -> None:
        self._stack.close()

    @cached_property
    def netlink(self) -> NetlinkDriver:
        return self._stack.enter_context(closing(NetlinkDriver()))

    @cached_property
    def ovs(self) -> OvsdbDriver:
        driver = OvsdbDriver(self.settings.ovs_remote, timeout=DATABASE_TIMEOUT)
        return self._stack.enter_context(closing(driver))

    def load_intent(self) -> Intent:
        settings = self.settings
        store = IntentDatabase(
            settings.database_remote(), host=self.host, timeout=DATABASE_TIMEOUT, pki_dir=settings.pki_dir
        )
        self._intent = self._stack.enter_context(closing(store)).read()
        return self._intent

    def read_intent(self) -> Intent:
        return self._intent

    def snapshot(self) -> Snapshot:
        return self._snapshot

    def at(self, bridge: str) -> Self:
        return self

    def watch(self, watcher: Watcher) -> None:
        """Ignore the watcher, because no pass will run."""

    def reconstruct_pass(self, facts: HostFacts) -> None:
        """Take the devices and services that the daemon has left behind as the result of its last pass."""
        if facts.switch.unknown:
            return
        with suppress(VswitchctlError, OSError):  # The facts already name what cannot be read.
            ovs = self.ovs.read()
            desired = DesiredState(
                netlink=self.netlink.read().owned,
                ovs=ovs.owned,
                tunnels=self._find_tunnels({key for key, port in ovs.owned.ports.items() if port.tunnel}),
                services=_find_services(),
            )
            outcomes = {
                name: Outcome(stored.generation, True, {}, {}) for name, stored in self._intent.items()
            }
            verdicts = LinkVerdicts(dict.fromkeys(ovs.down, PortVerdict(Symptom.DOWN)))
            self._snapshot = Snapshot(Pass(outcomes=outcomes, desired=desired), verdicts=verdicts)

    def _find_tunnels(self, ports: set[PortKey]) -> dict[PortKey, tuple[str, str, str]]:
        tunnels: dict[PortKey, tuple[str, str, str]] = {}
        for name, stored in self._intent.items():
            wiring = compile_wiring(stored.topology, Facts(host=self.host), stored.home)
            tunnels |= {port: (name, *pair(*ends)) for ends, port in wiring.ports.items() if port in ports}
        return tunnels

    def as_sources(self) -> HealthSources:
        absent = cast(Any, None)  # Only the checks that need the daemon ask other hosts or read flows.
        return HealthSources(
            settings=lambda: self.settings,
            loop=cast(Any, self),
            appctl=Unixctl(self.settings.ovs_rundir),
            peers=absent,
            read_intent=self.read_intent,
            read_names=absent,
            mac_table=absent,
        )


def _find_services() -> dict[str, ServiceSpec]:
    services = {}
    for instance in list_instances(DIRECTORY):
        owner = parse_owner(instance.owner)
        if owner:
            services[instance.namespace] = ServiceSpec(owner, "", "", "", "")
    return services
