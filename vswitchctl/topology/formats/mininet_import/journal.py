"""Collects the steps of a script in their order, and notices when its experiment begins."""

import os
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from vswitchctl.topology.formats.mininet_import import call_sites, shell_text
from vswitchctl.topology.formats.mininet_import.recording import (
    COMMANDS,
    NO_PID,
    Action,
    Context,
    Recording,
    Step,
)

MAX_STEPS: Final = 200_000


class Journal:
    def __init__(self, on_experiment: Callable[[], None]) -> None:
        self._on_experiment = on_experiment
        self._environment = dict(os.environ)
        self._directory = f"{Path.cwd()}/"
        self.recording = Recording()
        self.started = False
        self.is_in_use = False
        """Whether the script has paused or run a program since it started its network."""
        self.are_files_stale = False
        """Whether a command that was only recorded may have changed a file."""
        self.last_unknown: Step | None = None
        self.missing_program = ""
        """The program that the script has looked for in vain, if it has done nothing since."""
        self.time_stamps = {time.strftime("%Y-%m-%d"), str(int(time.time()))[:7]}
        """Texts that show the time of the import. Under Mininet, each run would get a new name from it."""

    def add(self, action: Action, text: str = "", node: str = "", process: int = 0) -> Step:
        if len(self.recording.steps) >= MAX_STEPS:
            raise OverflowError(f"the import records at most {MAX_STEPS:,} steps")
        if action in (Action.MEASURE, Action.CHANGE_NETWORK):
            self._on_experiment()
            self.is_in_use = True
        step = Step(node, text, action, call_sites.current_place(), self.started, process=process)
        step.is_by_mininet = call_sites.is_mininet_configuring()
        if action in COMMANDS and not step.is_by_mininet:
            self.are_files_stale |= shell_text.may_change_files(text)
        self.is_in_use |= step.uses_network
        if str(NO_PID) in text:
            step.doubt = "uses the ID of a process"
        if self._has_time_stamp(text):
            step.doubt = "uses a time stamp"
        if threading.current_thread() is not threading.main_thread():
            step.doubt = "works in several threads"
        self.missing_program = ""
        self.recording.steps.append(step)
        return step

    def _has_time_stamp(self, text: str) -> bool:
        own_part = text.replace(self._directory, "")
        return any(stamp in own_part for stamp in self.time_stamps)

    def unknown(self, event: str) -> None:
        """Record that the script may continue differently under Mininet."""
        if self.last_unknown is None or self.last_unknown.place != call_sites.current_place():
            self.last_unknown = self.add(Action.UNKNOWN, event)

    def invent(self, result: str) -> None:
        """Record that the running call returns a stand-in, if that can matter to the script."""
        if call_sites.is_result_used():
            self.unknown(f"uses {result}")

    def context(self, directory: str = "", environment: Mapping[str, str] | None = None) -> Context:
        variables = os.environ if environment is None else environment
        removed = [f"--unset={name}" for name in self._environment if name not in variables]
        changed = [
            f"{name}={value}" for name, value in variables.items() if self._environment.get(name) != value
        ]
        return Context(str(Path.cwd() / directory), removed + changed)
