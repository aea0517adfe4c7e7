"""The child process, which runs a Mininet script until its network is complete."""

import builtins
import json
import os
import re
import runpy
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final, NoReturn

from vswitchctl.errors import UserError
from vswitchctl.runtime.compiled_modules import LIBRARY_REMEDY, explain_other_python
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.formats.mininet_import import call_sites
from vswitchctl.topology.formats.mininet_import.installed import find_mininet
from vswitchctl.topology.formats.mininet_import.journal import Journal
from vswitchctl.topology.formats.mininet_import.mn import own_topos, start_topo
from vswitchctl.topology.formats.mininet_import.recorder import Recorder
from vswitchctl.topology.formats.mininet_import.recording import Action, Recording, Request, Stop
from vswitchctl.topology.formats.mininet_import.scratch_files import ScratchFiles
from vswitchctl.topology.formats.mininet_import.shells import Shells
from vswitchctl.topology.formats.mininet_import.side_effects import record_programs
from vswitchctl.topology.formats.mininet_import.snapshot import describe_network, forget_random_macs

SECONDS_TO_BUILD: Final = 60
SECONDS_AFTER_START: Final = 5
MAX_SLEEPS: Final = 10_000

_GENERAL_REMEDY: Final = "check that it runs under Mininet, and write its own arguments after '--'"
_EARLY_REMEDY: Final = (
    "if it first checks for a listening controller, root or arguments, provide those and import it again"
)
_WRONG_ENCODING: Final = re.compile(r"unicode error|Non-UTF-8|source code.* null bytes")
_PYTHON_2_NAMES: Final = ("xrange", "raw_input", "unicode", "basestring", "long", "execfile")


class Run:
    """One run of a script. It ends with `os._exit`, so that the script can neither continue nor clean up."""

    def __init__(self, request: Request, result: int, scratch: str) -> None:
        self._request = request
        self._result = result
        self._journal = Journal(on_experiment=self._describe_once)
        self._files = ScratchFiles(self._journal, scratch)
        self._recorder = Recorder(self._journal, on_start=self._set_timer, on_stop=self._stop)
        self._is_described = False
        self._sleeps = 0
        self._seconds_slept = 0.0
        self._read_line = input
        self._strftime = time.strftime
        self._uses_options = False

    def main(self) -> NoReturn:
        try:
            self._prepare()
            self._build()
        except (Exception, SystemExit) as error:  # noqa: BLE001 - a user's program may raise anything
            self._fail(error)
        self._complete()

    def _describe_once(self) -> None:
        if not self._is_described:
            self._is_described = True
            describe_network(self._recorder)

    def _stop(self, stop: Stop) -> NoReturn:
        # A script may stop its network in a handler, and must not thereby hide its failure.
        error = sys.exception()
        if error is not None and stop.network == "stops":
            self._fail(error)
        recording = self._journal.recording
        recording.stop = stop
        rest = f"everything after {stop.place}, where the script {stop.event}"
        if stop.network == "unknown":
            recording.omit(rest)
        elif statement := call_sites.next_statement():
            recording.omit(f"{rest} and then goes on with '{statement}'")
        self._complete()

    def _fail(self, error: BaseException) -> NoReturn:
        if isinstance(error, UserError):
            self._refuse_with_cause(error.message, error.remedy)
        if isinstance(error, SyntaxError):
            place = f"{error.filename or self._request.script}:{error.lineno or 1}"
            self._refuse(f"{place}: the file is not valid Python 3: {error.msg}", self._remedy(error))
        stack = traceback.extract_tb(error.__traceback__)
        event = f"failed with {type(error).__name__}: {error}".removesuffix(": ")
        if isinstance(error, SystemExit):
            event = f"exited with {error.code or 0!r}"
        remedy = self._remedy(error)
        if mismatch := explain_other_python(error):
            event, remedy = f"failed, because {mismatch}", LIBRARY_REMEDY
        self._interrupt(stack, event, remedy, has_failed=True)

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
        return ""

    def _prepare(self) -> None:
        find_mininet()
        record_programs(self._journal, has_network=lambda: self._recorder.net is not None)
        time.sleep = self._sleep
        time.time = self._clock(time.time)
        time.monotonic = self._clock(time.monotonic)
        time.perf_counter = self._clock(time.perf_counter)
        vars(time).update(strftime=self._format_time)  # The module datetime also calls it.
        builtins.input = self._input
        self._recorder.install(Shells(self._journal, self._files, self._recorder.carries_packets))
        self._files.install()
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.signal(signal.SIGALRM, self._give_up)
        self._set_timer()

    def _build(self) -> None:
        names = self._run_file() if self._request.script else {}
        if self._recorder.net is None and self._recorder.links:
            self._refuse(
                f"{self._request.script} links its nodes without a Mininet(), which the import cannot follow",
                "create them with addHost, addSwitch and addLink of a Mininet()",
            )
        if self._recorder.net is None:
            self._uses_options = True
            self._start_topo(names)
        elif not self._journal.started:
            if early_end := self._describe_early_end("start"):
                self._journal.recording.remark(
                    f"{early_end}, so the file may lack some parts; {_EARLY_REMEDY}"
                )
            self._recorder.net.start()

    def _start_topo(self, names: dict[str, Any]) -> None:
        if early_end := self._describe_early_end("Mininet"):
            if not own_topos(names):
                self._refuse_with_cause(early_end, _EARLY_REMEDY)
            self._journal.recording.remark(
                f"{early_end}, so the file has only its Topo with the defaults of mn, and lacks its own "
                f"options, such as addresses and the controller; {_EARLY_REMEDY}"
            )
        start_topo(self._request, names)

    def _describe_early_end(self, function: str) -> str:
        """Say that the script has not reached its call of a function, or return '' if it has no such call."""
        place = "" if self._request.topo else call_sites.find_call(self._request.script, function)
        return place and f"the script ended early, without reaching {function}() at {place}"

    def _run_file(self) -> dict[str, Any]:
        """Run the file as `python3` would, or as `mn --custom` would if the user has chosen a Topo."""
        script = self._request.script
        sys.argv = [script, *self._request.arguments]
        sys.path.insert(0, str(Path(script).resolve().parent))
        try:
            return runpy.run_path(script, run_name="__custom__" if self._request.topo else "__main__")
        except SystemExit as end:
            if end.code or not self._recorder.nodes or self._journal.missing_program:
                raise
            return {}

    def _set_timer(self) -> None:
        seconds = SECONDS_AFTER_START if self._journal.started else SECONDS_TO_BUILD
        signal.setitimer(signal.ITIMER_REAL, scaled(seconds))

    def _clock(self, read: Callable[[], float]) -> Callable[[], float]:
        def read_with_pauses() -> float:
            if self._journal.started and not call_sites.is_housekeeping():
                self._journal.invent("the time")
            return read() + self._seconds_slept

        return read_with_pauses

    def _format_time(self, *arguments: Any) -> str:
        text = self._strftime(*arguments)
        if text and not call_sites.is_housekeeping() and call_sites.is_result_used():
            self._journal.time_stamps.add(text)
        return text

    def _sleep(self, seconds: Any) -> None:
        self._journal.add(Action.PAUSE, str(float(seconds)))
        self._seconds_slept += seconds
        self._sleeps += 1
        if self._sleeps == MAX_SLEEPS:
            self._give_up()

    def _input(self, prompt: object = "") -> str:
        """Let the script ask for its parameters. A later question takes the place of Mininet's CLI."""
        if self._journal.started:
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

    def _interrupt(
        self, stack: traceback.StackSummary, event: str, remedy: str = "", *, has_failed: bool = False
    ) -> NoReturn:
        """End early. That is usual after the start, because the script's measurements have no output."""
        script = self._request.script
        lines = [frame.lineno for frame in stack if frame.filename == script]
        place = f"{script}:{lines[-1]}" if lines else script
        if not script:
            self._refuse(f"the shape '{self._request.topo}' {event}", remedy)
        if not self._journal.started and not self._is_described:
            self._refuse_with_cause(f"{place}: the script {event}", remedy)
        if self._journal.missing_program:
            event += f", because '{self._journal.missing_program}' is not installed"
        is_idle = not has_failed and self._journal.last_unknown is None
        self._journal.recording.stop = Stop(place, event, "stays" if is_idle else "unknown")
        self._journal.recording.omit(f"everything after {place}, where the script {event}")
        self._complete()

    def _refuse_with_cause(self, message: str, remedy: str) -> NoReturn:
        """Refuse a script that has ended early, and name a check of its own that may be the reason."""
        unknown = self._journal.last_unknown
        remedies = [remedy] if remedy else []
        if self._journal.missing_program:
            message += f". It looks for the program '{self._journal.missing_program}', which is not installed"
            remedies.insert(0, "if it needs that program, install it or remove the check")
        elif unknown is not None:
            message += f". At {unknown.place}, it {unknown.text}, but the import runs no commands"
            remedies.insert(0, "if that is a check of the computer, import a copy of the script without it")
        self._refuse(message, ". Otherwise, ".join(remedies) or _GENERAL_REMEDY)

    def _complete(self) -> NoReturn:
        signal.alarm(0)
        request = self._request
        if not self._uses_options and request != Request(request.script, request.arguments):
            self._refuse(
                f"{request.script} builds its own network, so the options of mn would have no effect",
                "leave them out, or choose a Topo of the file with --topo",
            )
        for thread in threading.enumerate()[1:]:
            self._journal.recording.omit("the remaining work of the script's threads", thread.name)
        self._describe_once()
        forget_random_macs(self._recorder)
        self._report(self._journal.recording)

    def _refuse(self, message: str, remedy: str) -> NoReturn:
        self._report(Recording(error=(message, remedy)))

    def _report(self, recording: Recording) -> NoReturn:
        os.write(self._result, json.dumps(asdict(recording)).encode())
        os._exit(0)


if __name__ == "__main__":
    Run(Request(**json.loads(sys.argv[1])), int(sys.argv[2]), sys.argv[3]).main()
