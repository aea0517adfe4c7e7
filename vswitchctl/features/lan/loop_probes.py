"""Send probe frames through uplinks whose LAN may have a loop (see `features/lan/loops.py`)."""

from collections.abc import Callable, Iterable

from openflow_apps.lan.loop_probe import loop_probe
from openflow_apps.switching.l2 import send_to_ports
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.features.lan.loops import UplinkNetwork
from vswitchctl.model.document.derived_macs import probe_mac, probe_target_mac
from vswitchctl.model.state.intent import Intent
from vswitchctl.reconcile.handle import LoopHandle


class LoopProbes:
    """A thread-safe sender of loop probes. `read` returns the topologies of this host."""

    def __init__(self, host: str, read: Callable[[], Intent], loop: LoopHandle) -> None:
        self._host = host
        self._read = read
        self._loop = loop

    def send(self, places: Iterable[UplinkNetwork]) -> None:
        """Send one loop probe for each given pair of an uplink and a network.

        Raise Unreachable if the switch cannot be reached.
        """
        intent = self._read()
        for place in places:
            stored = intent.get(place.topology)
            tag = None if stored is None else stored.tags.get(place.network)
            if tag is not None:
                target_mac = probe_target_mac(place.topology)
                source_mac = probe_mac(place.topology, self._host)
                frame = loop_probe(mac_number(source_mac), mac_number(target_mac))
                frames = send_to_ports([place.ofport], tag, frame)
                self._loop.at(place.bridge).openflow.send_frames(place.bridge, frames)
