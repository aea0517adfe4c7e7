"""Runs a script on scratch files, in a mount namespace whose root file system is read-only."""

import json
import sys
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.mininet_labs import observation

FILES = dict.fromkeys(("a.txt", "b.csv", "sub/a.txt", "sub/b.csv", "private/a.txt"), "earlier\n")

_CONFINE = 'mount --bind "$0" "$0" && mount -o remount,bind,ro / && cd "$0/files" && exec "$@" 2>&1'


class Outcome(NamedTuple):
    network: dict[str, Any]
    changed_files: dict[str, str | None]
    output: str


def _prepare(directory: Path, script: str) -> None:
    for name, content in FILES.items():
        file = directory / "files" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(content)
    (directory / "lab.py").write_text(script)


def _confined(stack: Stack, directory: Path, *command: str) -> str:
    env = {**stack.env, "OVS_RUNDIR": str(stack.rundir), "TMPDIR": str(directory), "SHELL": "/bin/sh"}
    # Mininet ends its jobs with SIGHUP, which they would ignore if the tests run under nohup(1).
    with_hangup = "env", "--default-signal=HUP"
    return run(*with_hangup, "unshare", "--mount", "sh", "-c", _CONFINE, str(directory), *command, env=env)


def _changed_files(directory: Path) -> dict[str, str | None]:
    root = directory / "files"
    files = {str(file.relative_to(root)): file.read_text() for file in root.rglob("*") if file.is_file()}
    return {name: files.get(name) for name in files | FILES if files.get(name) != FILES.get(name)}


def under_mininet(stack: Stack, directory: Path, script: str, datapath: str) -> Outcome:
    _prepare(directory, script)
    result = directory / "state.json"
    output = _confined(
        stack, directory, "/usr/bin/python3", observation.__file__, datapath, str(result), "../lab.py"
    )
    return Outcome(json.loads(result.read_text()), _changed_files(directory), output)


def through_import(stack: Stack, directory: Path, script: str, hosts: tuple[str, ...]) -> Outcome:
    """Import and apply a script, and run its saved commands. The output has the import's notes."""
    _prepare(directory, script)
    program = str(Path(sys.executable).with_name("vswitchctl"))
    options = ("--output", "../lab.yaml", "--commands", "../lab.sh")
    output = _confined(stack, directory, program, "import", "mininet", "../lab.py", *options)
    assert _changed_files(directory) == {}
    stack.apply(directory / "lab.yaml")
    output += _confined(stack, directory, "sh", "../lab.sh")
    stack.apply(directory / "lab.yaml")  # By its end, the daemon has undone all that it will undo.
    network = observation.observe({host: f"/run/netns/{host}" for host in hosts})
    return Outcome(network, _changed_files(directory), output)
