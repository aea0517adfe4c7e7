"""The interface through which background workers, plans and queries use a reconcile loop."""

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from vswitchctl.drivers.libvirt.driver import LibvirtDriver
from vswitchctl.drivers.openflow import ObservedFlows, ObservedMeters, OpenFlowDriver
from vswitchctl.model.document.placement import RemoteSwitch
from vswitchctl.model.state.host_protection import DeviceProtection
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import ObservedOvs, PortKey
from vswitchctl.reconcile.passes import Watcher
from vswitchctl.reconcile.preview import Preview
from vswitchctl.reconcile.protocol import Netlink, Ovs
from vswitchctl.reconcile.snapshot import Fact, Snapshot
from vswitchctl.reconcile.watchdog import Activity


class LoopActions(Protocol):
    """The part of a reconcile loop through which a worker acts. It reveals nothing of the loop's state."""

    host: str
    openflow: OpenFlowDriver

    def submit[Value](self, fact: Fact[Value], value: Value) -> None:
        """Store a background worker's result, and request a reconcile pass if the result has changed."""

    def at(self, bridge: str) -> LoopHandle:
        """Return the reconcile loop of the host or remote switch that contains `bridge`."""


class LoopHandle(LoopActions, Protocol):
    """The reconcile loop of a host or of a remote switch. Any thread may call these methods."""

    netlink: Netlink
    ovs: Ovs
    domains: LibvirtDriver | None
    preview: Preview

    def snapshot(self) -> Snapshot:
        """Return the current state of the reconcile loop, without I/O and without waiting for a pass."""

    def mark(self, bridge: str | None = None) -> None:
        """Request a reconcile pass. If a bridge is given, the pass reads that bridge's flows again."""

    def undo_manual_changes(self, topology: str) -> None:
        """Let the next pass that begins repair what a user has changed in a sandbox."""

    def watch(self, watcher: Watcher) -> None:
        """Register a watcher that the loop calls at every step and after every reconcile pass."""

    def wait(self, seen: Snapshot, timeout: float) -> Snapshot:
        """Wait up to `timeout` seconds for the reconcile loop to progress, and return its new state.

        The argument `seen` is the state that the caller last received.
        """

    def begun(self) -> int:
        """Return the number of the most recently started reconcile pass.

        Any pass with a higher number sees all writes that were completed before this call.
        """

    @property
    def stopping(self) -> bool:
        """Return whether the loop has been told to stop."""

    @property
    def remote(self) -> RemoteLoops | None:
        """Return the reconcile loops of remote switches, or None if this is a remote switch's own loop."""

    def hangs(self) -> dict[str, Activity]:
        """Return the stuck step of each hanging reconcile loop, keyed by host or remote switch."""

    def paused(self) -> AbstractContextManager[None]:
        """Pause the reconcile loop for the duration of a `with` block, after its current pass has ended.

        Raises Unreachable if the loop hangs, or if a remote switch stays busy for too long.
        """

    def try_pause(self, timeout: float) -> AbstractContextManager[bool]:
        """Pause the loop if that is possible within `timeout` seconds, and yield whether it is paused.

        A negative timeout sets no limit. Raises Unreachable if the loop hangs.
        """

    def read_intent(self) -> Intent:
        """Return the stored topologies that the next reconcile pass will apply. Raises Unreachable."""

    def read_protections(self) -> tuple[DeviceProtection, ...]:
        """Query the kernel for the filters that protect the host's IP stack. Raises ApplyError."""

    def ofports(self) -> Mapping[PortKey, int]:
        """Return the OpenFlow port numbers of the ports that vswitchctl manages. Raises Unreachable.

        For remote switches, the port numbers are cached from the last reconcile pass.
        """

    def flows(self, bridge: str) -> ObservedFlows:
        """Return the flows of a bridge, and read them first if they may have changed. Raises Unreachable.

        The next pass may modify the result, so use or copy the result while the loop is paused.
        """

    def meters(self, bridge: str) -> ObservedMeters:
        """Return the meters of a bridge, which are cached like its flows. Raises Unreachable, ApplyError."""

    def max_meter_id(self, datapath: str, ovs: ObservedOvs) -> int | None:
        """Return the highest meter ID that a datapath type supports.

        Returns None if no vswitchctl bridge on that datapath replies.
        """


class RemoteLoops(Protocol):
    """The reconcile loops that manage remote switches, which run no vswitchctl daemon."""

    def at(self, bridge: str) -> LoopHandle | None:
        """Return the loop of the remote switch that contains `bridge`, or None."""

    def loops(self) -> Sequence[LoopHandle]:
        """Return the loops of all remote switches."""

    def reached(self, place: str, switch: RemoteSwitch) -> AbstractContextManager[LoopHandle]:
        """Yield the reconcile loop of a remote switch.

        If no topology uses the switch yet, a temporary connection stays open for the `with` block.
        """
