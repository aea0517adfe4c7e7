"""The child process, which runs a Mininet script until its network is complete."""

from __future__ import annotations

import builtins
import json
import os
import re
import runpy
import signal
import sys
import time
import traceback
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final, NoReturn

from vswitchctl.errors import UserError
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.formats.mininet_import.installed import find_mininet
from vswitchctl.topology.formats.mininet_import.mn import start_topo
from vswitchctl.topology.formats.mininet_import.recorder import Recorder
from vswitchctl.topology.formats.mininet_import.recording import Recording, Request
from vswitchctl.topology.formats.mininet_import.side_effects import keep_earlier_files, record_programs
from vswitchctl.topology.formats.mininet_import.snapshot import describe_network

SECONDS_TO_BUILD: Final = 60
SECONDS_AFTER_START: Final = 5
MAX_SLEEPS: Final = 10_000

_WRONG_ENCODING: Final = re.compile(r"unicode error|source code.* null bytes")
_PYTHON_2_NAMES: Final = ("xrange", "raw_input", "unicode", "basestring", "long", "execfile")


class Run:
    """One run of a script. It ends with `os._exit`, so that the script can neither continue nor clean up."""

    def __init__(self, request: Request, result: int) -> None:
        self._request = request
        self._result = result
        self._recorder = Recorder(on_start=self._set_timer, on_end=self._end)
        self._sleeps = 0
        self._read_line = input
        self._uses_options = False

    def main(self) -> NoReturn:
        try:
            self._prepare()
            self._build()
        except (Exception, SystemExit) as error:  # noqa: BLE001 - a user's program may raise anything
            self._end(error)
        self._complete()

    def _end(self, error: BaseException | None) -> NoReturn:
        if error is None:
            self._complete()
        if isinstance(error, UserError):
            self._refuse(error.message, error.remedy)
        if isinstance(error, SyntaxError):
            place = f"{error.filename or self._request.script}:{error.lineno or 1}"
            self._refuse(f"{place}: the file is not valid Python 3: {error.msg}", self._remedy(error))
        stack = traceback.extract_tb(error.__traceback__)
        self._interrupt(stack, f"failed with {type(error).__name__}: {error}", self._remedy(error))

    def _remedy(self, error: BaseException) -> str:
        if isinstance(error, TabError):
            return "indent with spaces only, as 'expand -i' does"
        if isinstance(error, SyntaxError | ValueError) and _WRONG_ENCODING.search(str(error)):
            return "save it as UTF-8"
        if isinstance(error, SyntaxError) or (isinstance(error, NameError) and error.name in _PYTHON_2_NAMES):
            return "if it is for Python 2, convert it with 2to3"
        if isinstance(error, ImportError):
            return (
                "install the module, or add its directory to PYTHONPATH. Forks of Mininet are not supported"
            )
        if self._uses_options:
            return (
                "check the Topo and the options, and give its parameters as in '--topo tree,depth=2,fanout=3'"
            )
        return "check that it runs under Mininet, and write its own arguments after '--'"

    def _prepare(self) -> None:
        find_mininet()
        record_programs(self._recorder)
        keep_earlier_files(self._recorder.recording)
        time.sleep = self._sleep
        builtins.input = self._input
        self._recorder.install()
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.signal(signal.SIGALRM, self._give_up)
        self._set_timer()

    def _build(self) -> None:
        names = self._run_file() if self._request.script else {}
        if self._recorder.net is None:
            self._uses_options = True
            start_topo(self._request, names)
        elif not self._recorder.started:
            self._recorder.net.start()

    def _run_file(self) -> dict[str, Any]:
        """Run the file as `python3` would, or as `mn --custom` would if the user has chosen a Topo."""
        script = self._request.script
        sys.argv = [script, *self._request.arguments]
        sys.path.insert(0, str(Path(script).resolve().parent))
        try:
            return runpy.run_path(script, run_name="__custom__" if self._request.topo else "__main__")
        except SystemExit as end:
            if end.code or self._recorder.net is None:
                raise
            return {}

    def _set_timer(self) -> None:
        seconds = SECONDS_AFTER_START if self._recorder.started else SECONDS_TO_BUILD
        signal.setitimer(signal.ITIMER_REAL, scaled(seconds))

    def _sleep(self, _seconds: object) -> None:
        self._sleeps += 1
        if self._sleeps == MAX_SLEEPS:
            self._give_up()

    def _input(self, prompt: object = "") -> str:
        """Let the script ask for its parameters. A later question takes the place of Mininet's CLI."""
        if self._recorder.started:
            self._interrupt(traceback.extract_stack(), "waited for input")
        signal.alarm(0)
        answer = self._read_line(prompt)
        self._set_timer()
        return answer

    def _give_up(self, *_: object) -> NoReturn:
        remedy = (
            "if it waits for its controller or another program, start that first. It must start its network "
            f"within {SECONDS_TO_BUILD} seconds and {MAX_SLEEPS:,} calls of sleep, which return at once"
        )
        self._interrupt(traceback.extract_stack(), "kept waiting or running", remedy)

    def _interrupt(self, stack: traceback.StackSummary, event: str, remedy: str = "") -> NoReturn:
        """End early. That is usual after the start, because the script's measurements have no output."""
        script = self._request.script
        lines = [frame.lineno for frame in stack if frame.filename == script]
        place = f"{script}:{lines[-1]}" if lines else script
        if not script:
            self._refuse(f"the shape '{self._request.topo}' {event}", remedy)
        if not self._recorder.started:
            self._refuse(f"{place}: the script {event}", remedy)
        self._recorder.recording.omit(f"everything after {place}, where the script {event}")
        self._complete()

    def _complete(self) -> NoReturn:
        signal.alarm(0)
        request = self._request
        if not self._uses_options and request != Request(request.script, request.arguments):
            self._refuse(
                f"{request.script} builds its own network, so the options of mn would have no effect",
                "leave them out, or choose a Topo of the file with --topo",
            )
        self._report(describe_network(self._recorder))

    def _refuse(self, message: str, remedy: str) -> NoReturn:
        self._report(Recording(error=(message, remedy)))

    def _report(self, recording: Recording) -> NoReturn:
        os.write(self._result, json.dumps(asdict(recording)).encode())
        os._exit(0)


if __name__ == "__main__":
    Run(Request(**json.loads(sys.argv[1])), int(sys.argv[2])).main()
