"""Save which VM last had each address, because an address can pass to another VM without a new generation."""

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.features.routing.moved_addresses import Address, Holder

FILE_NAME: Final = "address-holders.json"

_UNKNOWN_VM: Final = Holder(mac=0, switch="unknown", end="unknown", router=False, is_vm=True)

_Macs = dict[str, list[tuple[Address, int]]]
"""The addresses of each topology's VMs, with their MAC addresses. A migration changes neither."""


class SavedHolders:
    """The holders that a restarted daemon compares with the present ones."""

    def __init__(self, state_dir: Path) -> None:
        consequence = "a restarted daemon may not announce an address that has passed to another VM"
        self._file = SavedModel(state_dir / FILE_NAME, _Macs, consequence)
        self._saved = {name: dict(macs) for name, macs in (self._file.read() or {}).items()}
        self._earlier = dict(self._saved)

    def take(self, topology: str) -> dict[Address, Holder]:
        """Return what the previous daemon knew about a topology, and forget it."""
        macs = self._earlier.pop(topology, {})
        return {address: _UNKNOWN_VM._replace(mac=mac) for address, mac in macs.items()}

    def save(self, holders_by_topology: Mapping[str, Mapping[Address, Holder]]) -> None:
        topologies = {}
        for name, holders in holders_by_topology.items():
            macs = {address: holder.mac for address, holder in holders.items() if holder.is_vm}
            if macs:
                topologies[name] = macs
        if topologies != self._saved:
            self._saved = topologies
            self._file.save({name: list(macs.items()) for name, macs in topologies.items()})
