"""Record in a file which remote switches vswitchctl has configured.

The file lets the daemon clean up a switch even if the daemon restarts while the switch is unreachable.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from vswitchctl.drivers.full_disk import RetriedWrite
from vswitchctl.model.document.placement import RemoteSwitch
from vswitchctl.model.state.resources import Owner, parse_owner
from vswitchctl.pki.private_file import write_private

LOG = logging.getLogger(__name__)

BridgesByTopology = dict[str, frozenset[Owner]]
"""Maps each topology's name to its bridges on a remote switch.

A deleted topology stays listed until its resources have been removed from the switch.
"""


class KnownSwitches:
    """Reads and writes a file that lists the remote switches that vswitchctl has configured.

    With this file, a restarted daemon can clean up a switch even though its topology has been deleted.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._write = RetriedWrite(path, "a restarted daemon may not clean up the remote switches")

    def read(self) -> dict[str, tuple[RemoteSwitch, BridgesByTopology]]:
        """Map each switch's name to its settings and bridges. Return {} if the file is missing or damaged."""
        try:
            content = json.loads(self._path.read_text(encoding="utf-8"))
            return {
                place: (RemoteSwitch(*entry["switch"]), _parse_bridge_owners(entry["of"]))
                for place, entry in content.items()
            }
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
            LOG.warning(
                (
                    "cannot read the file %s, so the daemon cannot clean up what earlier topologies left "
                    "on remote switches: %s"
                ),
                self._path,
                error,
            )
            return {}

    def write(self, switches: Mapping[str, tuple[RemoteSwitch, BridgesByTopology]]) -> None:
        """Save the list of remote switches to the file. A write error is only logged as a warning.

        A topology may be deleted while its switch is unreachable. The list lets the daemon clean up that
        switch later, even after a restart.
        """
        content = {
            place: {
                "switch": switch,
                "of": {name: [owner.text for owner in owners] for name, owners in bridges.items()},
            }
            for place, (switch, bridges) in switches.items()
        }
        self._write(partial(write_private, self._path, json.dumps(content).encode()))


def _parse_bridge_owners(texts_by_topology: Mapping[str, list[str]]) -> BridgesByTopology:
    bridges = {}
    for name, texts in texts_by_topology.items():
        owners = [parse_owner(text) for text in texts]
        bridges[name] = frozenset(owner for owner in owners if owner is not None)
    return bridges
