"""Writes the steps of hosts that a topology cannot express as a shell script."""

import os
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from vswitchctl.topology.formats.mininet_import.portable_paths import VARIABLES, make_portable
from vswitchctl.topology.formats.mininet_import.recording import COMMANDS, Action, Context, Recording, Step
from vswitchctl.topology.formats.mininet_import.replay import Replay, commands
from vswitchctl.topology.formats.mininet_import.shell_functions import FUNCTIONS

_LINES: Final = {
    Action.RUN: "run {host} {text}",
    Action.SEND: "send {host} {text}",
    Action.FINISH: "finish {host}",
    Action.INTERRUPT: "interrupt {host}",
    Action.WAIT: "await {process}",
    Action.SIGNAL: "signal {process} {text}",
    Action.PAUSE: "sleep {text}",
    Action.MAKE_DIRECTORY: "mkdir -p {text} || fail 'a directory is missing'",
    Action.EMPTY_FILE: "true >{text} || fail 'a file is not writable'",
    Action.APPEND_TO_FILE: "true >>{text} || fail 'a file is not writable'",
}


def write_script(
    replay: Replay,
    names: Mapping[str, str],
    recording: Recording,
    controlled: Iterable[str],
    qdiscs: Iterable[str],
    *,
    file: Path,
) -> str:
    """Return the script `file`, which runs the lines `qdiscs`, and then the steps in the namespaces `names`.

    It waits for the controllers of the bridges `controlled` where the Mininet script started its switches.
    """
    unstarted = dict(recording.shells)
    early = [step for step in replay.saved if not step.is_after_start]
    late = [step for step in replay.saved if step.is_after_start]
    lines = list(_variable_checks(replay.saved))
    for directory in dict.fromkeys(recording.directories):
        lines.append(f"[[ -d {shlex.quote(directory)} ]] || fail {shlex.quote(f'{directory} is missing')}")
    if replay.may_change_files:
        lines += _file_checks(recording)
    lines += qdiscs
    lines += _lines(early, names, unstarted)
    if late:
        lines += (f"await_controller {bridge}" for bridge in controlled)
    lines += _lines(late, names, unstarted)
    lines = [FUNCTIONS, VARIABLES, *(make_portable(line, file) for line in lines)]
    if commands(replay.commented):
        reason = f"The rest may depend on a step that this file cannot repeat: {replay.reason}."
        steps = (make_portable(line, file) for line in _lines(replay.commented, names, unstarted))
        rest = "\n".join((make_portable(reason, file), *steps))
        lines += (f"# {line}" for line in rest.splitlines())
    lines.append(f"leave {replay.ends}")
    return "\n".join(lines) + "\n"


def _file_checks(recording: Recording) -> Iterator[str]:
    """Insist on the state from which the script has chosen its steps, such as a free name for its results."""
    for path, existed in recording.checked_files.items():
        test = "-e" if existed else "! -e"
        change = "disappeared" if existed else "appeared"
        problem = f"the lab needs a new import because {path} has {change}"
        yield f"[[ {test} {shlex.quote(path)} ]] || fail {shlex.quote(problem)}"


def _variable_checks(steps: list[Step]) -> Iterator[str]:
    """Insist on the user's variables that the commands need, because sudo removes them."""
    used = set()
    for step in commands(steps):
        used.update(re.findall(r"\$\{?([A-Za-z]\w*)", step.text))
    for name in sorted(used & os.environ.keys()):
        yield f"[[ -v {name} ]] || fail 'the variable {name} is not set'"


def _lines(steps: list[Step], names: Mapping[str, str], unstarted: dict[str, Context]) -> Iterator[str]:
    for step in steps:
        host = names.get(step.node, "")
        if step.action in COMMANDS and step.node in unstarted:
            shell = unstarted.pop(step.node)
            yield shlex.join(["shell", host, shell.directory, *shell.environment])
        if step.context is not None:
            start = shlex.join(
                ["spawn", str(step.process), host, step.context.directory, *step.context.environment]
            )
            yield f"{start} setsid -- {step.text}{step.context.redirections}"
            continue
        line = _LINES[step.action].format(host=host, text=shlex.quote(step.text), process=step.process)
        if step.is_by_mininet and step.text.startswith("mount "):
            line += " || fail 'a private directory is missing'"
        yield line
