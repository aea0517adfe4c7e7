"""Connect to the local Open vSwitch early in the daemon's startup.

Reading 100,000 flows takes almost a second, so it runs in parallel with the rest of the startup.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from threading import Lock

from vswitchctl.daemon import process
from vswitchctl.daemon.single_instance import single_instance
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.diagnostics.telemetry.journal_file import saved_journal
from vswitchctl.diagnostics.telemetry.recorder import Recorder
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.ovsdb.driver import OvsdbDriver
from vswitchctl.drivers.ovsdb.ovs_locations import OvsLocator
from vswitchctl.errors import RetryableError
from vswitchctl.pipeline.punt import Answer, PacketIn, PacketOut
from vswitchctl.reconcile.flow_replica import FlowReplica
from vswitchctl.settings import Settings

DELETED_FLOW_COUNTERS_FILE = "former-counts.json"
"""The daemon saves the packet and byte counters of deleted flows in this file.

The file is in `settings.run_dir`, so it does not survive a reboot.
"""


class Switch:
    """The OVSDB and OpenFlow connections to Open vSwitch, with a local copy of the installed flows.

    To speed up the daemon's start, this class begins to read the flows before the reconcile loop runs.
    """

    def __init__(self, settings: Settings, *, served: bool = True, journal: Journal | None = None) -> None:
        """Open the connections to Open vSwitch.

        Cleanup code passes `served=False` to disable flow prefetching, event logging and packet-in handling.
        """
        self._served = served
        self.place = OvsLocator(settings)
        self.instruments = Instruments()
        self.recorder = Recorder(journal or Journal())
        self.answer: Answer | None = None
        """The handler for packet-in messages. While the handler is None, the messages are dropped."""
        self._on_change: Callable[[str | None], None] | None = None
        self._lock = Lock()
        # Hold `self._lock`, so that OVSDB callbacks wait until this object is fully initialised.
        with self._lock:
            self.ovs = OvsdbDriver(
                self.place.remote,
                on_change=self._database_changed,
                on_transaction=self.instruments.switch_transaction if served else None,
            )
            self.openflow = OpenFlowDriver(
                self.place.rundir,
                self._flows_changed,
                on_packet=self._handle_packet_in if served else None,
                on_session=self.recorder.session if served else None,
                on_port=self.recorder.port if served else None,
                former=settings.run_dir / DELETED_FLOW_COUNTERS_FILE,
            )
            self.replica = FlowReplica(self.openflow)

    def hand_over(self, on_change: Callable[[str | None], None]) -> None:
        """Register the callback that tells the reconcile loop about changes in Open vSwitch.

        The callback receives a bridge name for a flow change, or None for an OVSDB change. After this call,
        only the loop's thread may update the flow cache.
        """
        with self._lock:
            self._on_change = on_change

    def close(self) -> None:
        """Close the connections to Open vSwitch, and stop their threads."""
        # Prevent a background flow dump from starting while the connections are being closed.
        self.hand_over(lambda bridge: None)
        self.openflow.close()
        self.ovs.close()

    def _database_changed(self) -> None:
        with self._lock:
            on_change = self._on_change
            if on_change is None and self._served and self.ovs.connected:
                # If the prefetch fails, the reconcile loop reads the flows again and reports the error.
                with suppress(RetryableError):
                    self.replica.read_ahead(list(self.ovs.read().owned.bridges))
        if on_change is not None:
            on_change(None)

    def _flows_changed(self, bridge: str) -> None:
        self.replica.changed(bridge)
        if self._on_change is not None:
            self._on_change(bridge)

    def _handle_packet_in(self, packet: PacketIn) -> Iterable[PacketOut]:
        return () if self.answer is None else self.answer(packet)


@contextmanager
def open_switch(settings: Settings) -> Iterator[Switch]:
    """Set up this process as the host's only daemon, and connect to Open vSwitch."""
    process.set_up(settings)
    with (
        single_instance(),
        saved_journal(settings.state_dir) as journal,
        closing(Switch(settings, journal=journal)) as switch,
    ):
        yield switch
