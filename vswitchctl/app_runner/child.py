"""Run `vswitchctl app run` for the Python client, and ask it about its apps."""

import os
import socket
import time
from collections.abc import Callable, Iterable

from vswitchctl.drivers.app_socket import ask_child
from vswitchctl.drivers.child_process import Children
from vswitchctl.errors import AppFailed, Unreachable, UserError
from vswitchctl.runtime.app_lines import LISTENER_VARIABLE
from vswitchctl.runtime.app_record import HANGING, AppState
from vswitchctl.runtime.time_scale import scaled

READY_VARIABLE = "APP_RUN_READY_FD"
STARTED = "started"

_POLL_INTERVAL = 0.05
_REMEDY = "read its messages on standard error"


class ChildApp:
    def __init__(self, address: str, arguments: list[str], children: Children) -> None:
        """Start the apps, and wait until they listen."""
        ours, theirs = socket.socketpair()
        with ours, theirs, socket.socket(socket.AF_UNIX) as listener:
            listener.bind("")  # The kernel chooses an abstract name (unix(7), "Autobind feature").
            listener.listen()
            self._socket_name: bytes = listener.getsockname()
            ours.settimeout(scaled(60.0))
            self._lines = children.enter_context(ours.makefile())
            environment = {**os.environ, READY_VARIABLE: str(theirs.fileno())}
            environment[LISTENER_VARIABLE] = str(listener.fileno())
            command = ["vswitchctl.cli.main", "app", "run", f"--listen={address}", *arguments]
            children.start(command, env=environment, pass_fds=[theirs.fileno(), listener.fileno()])
        self._wait_for({STARTED})

    def wait_for_bridges(self, dpids: Iterable[str]) -> None:
        with self._lines:
            self._wait_for(set(dpids))

    def _wait_for(self, missing: set[str]) -> None:
        while missing:
            try:
                line = self._lines.readline()
            except TimeoutError:
                raise Unreachable("the app has not connected to all its bridges in time", _REMEDY) from None
            if not line:
                raise UserError("the app has ended before it was ready", _REMEDY)
            missing.discard(line.strip())

    def state(self) -> AppState:
        return self._ask(AppState, "state")

    def check(self) -> None:
        """Let the apps finish their events, and raise AppFailed if one has raised an exception or hangs."""
        _poll(lambda: not self.state().is_busy, HANGING)
        state = self.state()
        problems = [f"the app has raised {exception}" for exception in state.exceptions]
        problems += [str(hang) for hang in state.hangs if hang.seconds >= HANGING]
        if problems:
            raise AppFailed("; ".join(problems), _REMEDY)

    def wait_for_links(self, read_ports: Callable[[], set[tuple[int, int]]], timeout: float) -> None:
        """Wait until links begin at exactly these datapath IDs and ports, and the apps have been told."""
        if not self._ask(bool, "discovers"):
            raise UserError("the app does not discover links", "add --observe-links to the argument 'app'")

        def find_wrong_ports() -> set[tuple[int, int]]:
            return read_ports() ^ self._ask(set[tuple[int, int]], "links")

        if not _poll(lambda: not find_wrong_ports() and not self.state().is_busy, timeout):
            ports = ", ".join(
                f"port {port} of datapath ID {dpid}" for dpid, port in sorted(find_wrong_ports())
            )
            problem = f"is wrong about the links at {ports}" if ports else "is still busy"
            raise Unreachable(f"after {timeout:g} s, the app {problem}", _REMEDY)

    def _ask[T](self, kind: type[T], subject: str) -> T:
        try:
            return ask_child(self._socket_name, kind, subject)
        except (OSError, ValueError) as error:
            raise AppFailed(f"the app has ended or does not answer: {error}", _REMEDY) from error


def _poll(condition: Callable[[], bool], timeout: float) -> bool:
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_INTERVAL)
    return True
