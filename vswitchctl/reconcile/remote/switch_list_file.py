"""Record in a file which remote switches vswitchctl has configured.

The file lets the daemon clean up a switch even if the daemon restarts while the switch is unreachable.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.document.placement import RemoteSwitch
from vswitchctl.model.state.resources import Owner, parse_owner

BridgesByTopology = dict[str, frozenset[Owner]]
"""Maps each topology's name to its bridges on a remote switch.

A deleted topology stays listed until its resources have been removed from the switch.
"""


@dataclass
class _Entry:
    """`of` has the owners of each topology's bridges as text."""

    switch: RemoteSwitch
    of: dict[str, list[str]]


class KnownSwitches:
    """Reads and writes a file that lists the remote switches that vswitchctl has configured.

    With this file, a restarted daemon can clean up a switch even though its topology has been deleted.
    """

    def __init__(self, path: Path) -> None:
        self._file = SavedModel(
            path, dict[str, _Entry], "a restarted daemon may not clean up the remote switches"
        )

    def read(self) -> dict[str, tuple[RemoteSwitch, BridgesByTopology]]:
        """Map each switch's name to its settings and bridges. Return {} if the file is missing or damaged."""
        entries = self._file.read() or {}
        return {place: (entry.switch, _parse_bridge_owners(entry.of)) for place, entry in entries.items()}

    def write(self, switches: Mapping[str, tuple[RemoteSwitch, BridgesByTopology]]) -> None:
        """Save the list of remote switches to the file. A write error is only logged as a warning.

        A topology may be deleted while its switch is unreachable. The list lets the daemon clean up that
        switch later, even after a restart.
        """
        entries = {}
        for place, (switch, bridges) in switches.items():
            texts = {name: [owner.text for owner in owners] for name, owners in bridges.items()}
            entries[place] = _Entry(switch, texts)
        self._file.save(entries)


def _parse_bridge_owners(texts_by_topology: Mapping[str, list[str]]) -> BridgesByTopology:
    bridges = {}
    for name, texts in texts_by_topology.items():
        owners = [parse_owner(text) for text in texts]
        bridges[name] = frozenset(owner for owner in owners if owner is not None)
    return bridges
