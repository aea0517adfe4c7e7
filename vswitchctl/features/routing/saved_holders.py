"""Save which VM last had each address, because an address can pass to another VM without a new generation."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from pydantic import BaseModel

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.features.routing.moved_addresses import Address, Holder

FILE_NAME: Final = "address-holders.json"


class _Saved(BaseModel):
    topologies: dict[str, list[tuple[Address, Holder]]]


class SavedHolders:
    """The holders that a restarted daemon compares with the present ones."""

    def __init__(self, state_dir: Path) -> None:
        consequence = "a restarted daemon may not announce an address that has passed to another VM"
        self._file = SavedModel(state_dir / FILE_NAME, _Saved, consequence)
        saved = self._file.read()
        self._earlier = {} if saved is None else dict(saved.topologies)

    def take(self, topology: str) -> dict[Address, Holder]:
        """Return what the previous daemon knew about a topology, and forget it."""
        return dict(self._earlier.pop(topology, ()))

    def save(self, holders_by_topology: Mapping[str, Mapping[Address, Holder]]) -> None:
        topologies = {}
        for name, holders in holders_by_topology.items():
            of_vms = [(address, holder) for address, holder in holders.items() if holder.is_vm]
            if of_vms:
                topologies[name] = of_vms
        self._file.save(_Saved.model_construct(topologies=topologies) if topologies else None)
