"""Save this host's state in the elections of gateways, so that a restart of the daemon moves no gateway."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from pydantic import BaseModel

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.state.gateways import Election, Standing
from vswitchctl.reconcile.snapshot import ELECTIONS, SubmittedFacts

FILE_NAME: Final = "gateway-elections.json"


class _Saved(BaseModel):
    boot: str
    elections: dict[str, Election]


def _identify_boot() -> str:
    """Return a text that changes at each boot of the machine, or of the container that is the host."""
    boot = ""
    with suppress(OSError):
        boot += Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    with suppress(OSError):
        # The start time of process 1 is the 20th field after the name (proc_pid_stat(5)).
        boot += "/" + Path("/proc/1/stat").read_text().rpartition(")")[2].split()[19]
    return boot


class ElectionFile:
    """The file exists only while the host takes part in an election."""

    def __init__(self, state_dir: Path) -> None:
        self._file = SavedModel(state_dir / FILE_NAME, _Saved, "a restart of the daemon may move a gateway")
        self._boot = _identify_boot()

    def save(self, elections: Mapping[str, Election]) -> None:
        self._file.save(_Saved(boot=self._boot, elections=dict(elections)) if elections else None)

    def restore(self) -> SubmittedFacts:
        """Return the saved elections. After a boot, the host has no gateways and starts on probation."""
        saved = self._file.read()
        if saved is None:
            return {}
        if saved.boot == self._boot:
            return {ELECTIONS: saved.elections}
        return {ELECTIONS: {name: _after_boot(election) for name, election in saved.elections.items()}}


def _after_boot(election: Election) -> Election:
    uplinks = {}
    for name, state in election.uplinks.items():
        uplinks[name] = replace(
            state,
            standing=max(state.standing, Standing.RETURNING),
            unreached=frozenset(),
            stopped=frozenset(),
            active=frozenset(),
            remembered=frozenset(),
            unusable=frozenset(),
            isolated=frozenset(),
            lost=frozenset(),
            is_pinned=True,
        )
    return replace(election, uplinks=uplinks)
