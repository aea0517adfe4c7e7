"""Remember whether each external namespace had a process when its node first joined it.

A namespace that `ip netns add` has made works without any process, but the namespace of a container does not.
A later look would mistake a passing `ip netns exec` for the namespace's program.
"""

from pathlib import Path
from typing import Final, NamedTuple

from pydantic import BaseModel

from vswitchctl.drivers.netns import NETNS_DIR, find_processes
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.state.resources import DesiredState, NamespaceSpec
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.holder_file import HOLDERS_DIRECTORY
from vswitchctl.reconcile.snapshot import Fact, Snapshot
from vswitchctl.reconcile.workers import PassWorker, query


class NamedNamespace(NamedTuple):
    """A name and the namespace to which it leads. The inode number alone could be used again."""

    name: str
    inode: int
    ctime: int


class _Saved(BaseModel):
    had_process: list[tuple[NamedNamespace, bool]]


PROGRAM_NAMESPACES: Final = Fact(
    "external namespaces that joined with a process", frozenset[NamedNamespace]()
)


def identify(name: str) -> NamedNamespace | None:
    """Return the namespace that has this name now, if any."""
    try:
        status = (NETNS_DIR / name).stat()
    except FileNotFoundError:
        return None
    return NamedNamespace(name, status.st_ino, status.st_ctime_ns)


def joined_namespaces(desired: DesiredState) -> dict[str, NamespaceSpec]:
    return {name: spec for name, spec in desired.netlink.namespaces.items() if spec.external}


@query
def _joined(_: LoopHandle, snapshot: Snapshot) -> set[NamedNamespace]:
    found = map(identify, joined_namespaces(snapshot.last_pass.desired))
    return {namespace for namespace in found if namespace is not None}


class NamespaceOrigins(PassWorker):
    """Looks once into each new external namespace. The results outlast a restart of the daemon."""

    reads = (_joined,)

    def __init__(self, loop: LoopHandle, run_dir: Path) -> None:
        super().__init__("search for the programs of external namespaces", self._update, loop)
        path = run_dir / HOLDERS_DIRECTORY / "external-namespaces.json"
        self._file = SavedModel(path, _Saved, "a restarted daemon may overlook a container that has ended")
        saved = self._file.read()
        self._had_process = {} if saved is None else dict(saved.had_process)

    def _update(self) -> None:
        had_process = {one: found for one, found in self._had_process.items() if identify(one.name) == one}
        new = self._read_inputs().fact(_joined) - had_process.keys()
        processes = find_processes(one.name for one in new)
        had_process.update({one: one.name in processes for one in new})
        self._had_process = had_process
        self._file.save(_Saved(had_process=list(had_process.items())) if had_process else None)
        self._loop.submit(PROGRAM_NAMESPACES, frozenset(one for one, found in had_process.items() if found))
