"""A file of the remote switches that have something of ours, for a daemon that restarts while one is away."""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping
from pathlib import Path

from vswitchctl.model.document.placement import RemoteSwitch
from vswitchctl.model.state.resources import Owner, parse_owner
from vswitchctl.pki.private_file import write_private

LOG = logging.getLogger(__name__)

Parts = dict[str, frozenset[Owner]]
"""Topology -> its bridges at a switch, until all of it is removed there."""


class KnownSwitches:
    """Switches with leftovers, which a restarted daemon cannot learn from any topology. path: of the file."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self) -> dict[str, tuple[RemoteSwitch, Parts]]:
        """Empty where there is no such file, or it is damaged."""
        try:
            found = json.loads(self._path.read_text(encoding="utf-8"))
            return {place: (RemoteSwitch(*one["switch"]), _parts(one["of"])) for place, one in found.items()}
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

    def write(self, switches: Mapping[str, tuple[RemoteSwitch, Parts]]) -> None:
        """Raises nothing: without it, leftovers of a topology stay on a switch that is away."""
        content = {
            place: {
                "switch": switch,
                "of": {name: [one.text for one in owners] for name, owners in of.items()},
            }
            for place, (switch, of) in switches.items()
        }
        try:
            write_private(self._path, json.dumps(content).encode())
        except OSError as error:
            LOG.warning("cannot write the list of remote switches to the file %s: %s", self._path, error)


def _parts(of: Mapping[str, list[str]]) -> Parts:
    return {
        name: frozenset(owner for text in texts if (owner := parse_owner(text)) is not None)
        for name, texts in of.items()
    }
