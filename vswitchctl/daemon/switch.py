"""The connections to this host's Open vSwitch, opened before the rest of the daemon is imported.

ovs-vswitchd takes most of a second to list 100,000 flows. Meanwhile the daemon imports what else it needs,
and compiles.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from threading import Lock

from vswitchctl.daemon import process
from vswitchctl.daemon.single_instance import single_instance
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.diagnostics.telemetry.recorder import Recorder
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.ovsdb.driver import OvsdbDriver
from vswitchctl.drivers.ovsdb.place import OvsPlace
from vswitchctl.errors import RetryableError
from vswitchctl.pipeline.punt import Answer, PacketIn, PacketOut
from vswitchctl.reconcile.flow_replica import FlowReplica
from vswitchctl.settings import Settings

FORMER_COUNTS = "former-counts.json"
"""A file in `settings.run_dir`, which a reboot clears, like the counters of flows."""


class Switch:
    """Open vSwitch's database and bridges, and a replica of the bridges' flows.

    The flows of owned bridges are read as soon as the database answers, unless `hand_over` comes first.
    """

    def __init__(self, settings: Settings, *, served: bool = True) -> None:
        """served: False for a clean-up, which reads no flows ahead, records no events, answers no packets."""
        self._served = served
        self.place = OvsPlace(settings)
        self.instruments, self.recorder = Instruments(), Recorder(Journal())
        self.answer: Answer | None = None
        """The packet-in handler. Without one packet-ins are dropped, as without a daemon."""
        self._on_change: Callable[[str | None], None] | None = None
        self._lock = Lock()
        with self._lock:  # its first event waits for all that follows
            self.ovs = OvsdbDriver(
                self.place.remote,
                on_change=self._database_changed,
                on_transaction=self.instruments.switch_transaction if served else None,
            )
            self.openflow = OpenFlowDriver(
                self.place.rundir,
                self._flows_changed,
                on_packet=self._answer if served else None,
                on_session=self.recorder.session if served else None,
                on_port=self.recorder.port if served else None,
                former=settings.run_dir / FORMER_COUNTS,
            )
            self.replica = FlowReplica(self.openflow)

    def hand_over(self, on_change: Callable[[str | None], None]) -> None:
        """Leave the replica to the loop's thread, and call this after changes: with the bridge of flows.

        Earlier changes need no call, for the loop's first pass looks at everything.
        """
        with self._lock:
            self._on_change = on_change

    def close(self) -> None:
        """End all connections and their threads."""
        self.hand_over(lambda bridge: None)  # a start that failed would read ahead yet
        self.openflow.close()
        self.ovs.close()

    def _database_changed(self) -> None:
        with self._lock:
            on_change = self._on_change
            if on_change is None and self._served and self.ovs.connected:
                with suppress(RetryableError):  # the loop tries it again, and reports the error
                    self.replica.read_ahead(list(self.ovs.read().owned.bridges))
        if on_change is not None:
            on_change(None)

    def _flows_changed(self, bridge: str) -> None:
        self.replica.changed(bridge)
        if self._on_change is not None:
            self._on_change(bridge)

    def _answer(self, packet: PacketIn) -> Iterable[PacketOut]:
        return () if self.answer is None else self.answer(packet)


@contextmanager
def opened(settings: Settings) -> Iterator[Switch]:
    """Set up this process as the host's only daemon, and open the connections."""
    process.set_up(settings)
    with single_instance(), closing(Switch(settings)) as switch:
        yield switch
