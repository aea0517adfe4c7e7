"""Decides which steps the saved script repeats.

Any command may depend on any earlier one, if only through a file. The script therefore ends at the first
step that it cannot repeat exactly, and has the remaining ones as comments.
"""

import os
import re
from dataclasses import dataclass, field
from typing import Final, Literal

from vswitchctl.topology.formats.mininet_import import shell_text
from vswitchctl.topology.formats.mininet_import.recording import COMMANDS, Action, Recording, Step
from vswitchctl.topology.formats.mininet_import.set_up import SetUp

_FILE_ACTIONS: Final = (Action.MAKE_DIRECTORY, Action.CHANGE_FILE, Action.EMPTY_FILE, Action.APPEND_TO_FILE)
_UNSAVED: Final = (Action.CHANGE_FILE, Action.MEASURE, Action.CHANGE_NETWORK, Action.UNKNOWN)


@dataclass
class Replay:
    saved: list[Step] = field(default_factory=list)
    commented: list[Step] = field(default_factory=list)
    reason: str = ""
    """Why the remaining steps are comments."""
    ends: Literal["nothing", "jobs", "everything"] = "nothing"
    """The work that ends with the script. Mininet stops its shells' jobs, but no process of `popen`."""

    @property
    def may_change_files(self) -> bool:
        return any(map(_may_change_files, self.saved))

    @property
    def has_background_work(self) -> bool:
        return any(
            step.action != Action.RUN or re.search(r"(?<![&>])&(?![&>])", step.text)
            for step in commands(self.saved)
        )


def commands(steps: list[Step]) -> list[Step]:
    return [step for step in steps if step.action in COMMANDS]


def plan_replay(recording: Recording, set_up: SetUp, *, is_saved: bool) -> Replay:
    """Divide the steps that the file does not cover, and list those that no script can have as omitted."""
    replay = Replay()
    lost_change: Step | None = None
    for index, step in enumerate((*set_up.remaining, *set_up.experiment)):
        is_experiment = index >= len(set_up.remaining)
        replay.reason = replay.reason or _obstacle(step, set_up, lost_change, is_experiment=is_experiment)
        is_elsewhere = step.node not in set_up.hosts and (bool(step.node) or step.action in COMMANDS)
        if step.action not in _UNSAVED and not is_elsewhere:
            (replay.commented if replay.reason else replay.saved).append(step)
        elif lost_change is None and _may_change_files(step):
            lost_change = step
        if step.action in COMMANDS and (is_elsewhere or not is_saved):
            # Mininet brings up every port, even if its link already has a note.
            if not (step.is_by_mininet and re.fullmatch(r"ifconfig \S+ (up|down)", step.text)):
                recording.omit_command(step)
        elif step.action == Action.CHANGE_FILE or (step.action in _FILE_ACTIONS and not is_saved):
            recording.omit(f"a change to {_short_path(step.text)}")
    _choose_end(recording, replay)
    return replay


def _obstacle(step: Step, set_up: SetUp, lost_change: Step | None, *, is_experiment: bool) -> str:
    """Return the reason why the saved script must end before a step, if there is one."""
    prefix = f"at {step.place}, the script"
    if step.action in (Action.UNKNOWN, Action.CHANGE_NETWORK):
        return f"{prefix} {step.text}"
    if step.doubt:
        return f"{prefix} {step.doubt}"
    if is_experiment and changes_network(step, set_up):
        return f"{prefix} changes the network with '{step.text.strip()}'"
    is_repeated = step.node in set_up.hosts or step.action in (Action.EMPTY_FILE, Action.APPEND_TO_FILE)
    if lost_change is None or not is_repeated or not _may_change_files(step):
        return ""
    event = f"runs '{lost_change.text.strip()}' outside its hosts"
    if lost_change.action == Action.CHANGE_FILE:
        event = f"changes {_short_path(lost_change.text)}"
    return f"at {lost_change.place}, the script {event}"


def changes_network(step: Step, set_up: SetUp) -> bool:
    """Check whether a command changes something that the topology declares."""
    if step.action not in COMMANDS:
        return False
    if step.node in set_up.hosts:
        return set_up.hosts[step.node].is_overridden_by(step.text)
    return shell_text.may_change_network(step.text)


def _may_change_files(step: Step) -> bool:
    return shell_text.may_change_files(step.text) if step.action in COMMANDS else step.action in _FILE_ACTIONS


def _short_path(path: str) -> str:
    return path.removeprefix(os.getcwd() + "/")  # noqa: PTH109


def _choose_end(recording: Recording, replay: Replay) -> None:
    """Keep a program from running on if the step that would stop it may be missing."""
    network = recording.stop.network
    saved_kills = sum(map(_stops_a_process, replay.saved))
    since_start = (step for step in recording.steps if step.is_after_start or step.node in recording.hosts)
    lacks_a_kill = sum(map(_stops_a_process, since_start)) > saved_kills
    if network == "unknown" or (lacks_a_kill and replay.reason):
        replay.ends = "everything"
    elif network == "stops":
        replay.ends = "everything" if replay.reason or lacks_a_kill else "jobs"
    if replay.ends == "nothing" or not replay.has_background_work:
        while replay.saved and replay.saved[-1].action == Action.PAUSE:
            replay.saved.pop()


def _stops_a_process(step: Step) -> bool:
    return step.action in (Action.SIGNAL, Action.INTERRUPT) or (
        step.action in COMMANDS and "kill" in step.text
    )
