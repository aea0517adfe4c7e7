"""Send a frame out by uplinks that may have a loop behind them: see `features/lan/loops.py`."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from openflow_apps.lan.loop_probe import loop_probe
from openflow_apps.switching.l2 import copies_to
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.features.lan.loops import UplinkNetwork
from vswitchctl.model.document.derived_macs import probe_mac, probe_target_mac
from vswitchctl.model.state.intent import Intent
from vswitchctl.reconcile.handle import LoopHandle


class LoopProbes:
    """Thread-safe. read: the topologies of this host."""

    def __init__(self, host: str, read: Callable[[], Intent], loop: LoopHandle) -> None:
        self._host, self._read, self._loop = host, read, loop

    def send(self, places: Iterable[UplinkNetwork]) -> None:
        """One frame in each network of an uplink. Raises Unreachable."""
        intent = self._read()
        for place in places:
            stored = intent.get(place.topology)
            tag = None if stored is None else stored.tags.get(place.network)
            if tag is not None:
                nothing = probe_target_mac(place.topology)
                mac = probe_mac(place.topology, self._host)
                frame = loop_probe(mac_number(mac), mac_number(nothing))
                frames = copies_to([place.ofport], tag, frame)
                self._loop.at(place.bridge).openflow.send_frames(place.bridge, frames)
