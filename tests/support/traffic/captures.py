"""Run `vswitchctl capture` in the background, and compare its file with the output of ping."""

import re
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import run
from tests.support.lab.labs import Lab
from tests.support.waiting import PATIENCE, until

ECHO_REPLY, ECHO_REQUEST = 0, 8


class Background:
    """A running command whose standard output is a pipe."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.output = ""

    def wait_for(self, text: str) -> None:
        """Read the output up to the next line that contains the text."""
        for line in self.process.stdout:
            self.output += line
            if text in line:
                return
        raise AssertionError(f"the command ended without printing {text!r}:\n{self.output}")

    def wait(self, exit_code: int = 0) -> str:
        """Wait for the command to exit with this code, and return all its output."""
        self.output += self.process.stdout.read()
        assert self.process.wait(PATIENCE) == exit_code, self.output
        return self.output

    def stop(self, exit_code: int = 0, number: int = signal.SIGTERM) -> str:
        """Send a signal and wait. SIGINT does not reach a command on a lab host."""
        self.process.send_signal(number)
        return self.wait(exit_code)


@contextmanager
def started(process: subprocess.Popen[str], ready: str = "note: capturing") -> Iterator[Background]:
    """Wait until the process prints `ready`, and end the process after the block."""
    with process:
        try:
            command = Background(process)
            command.wait_for(ready)
            yield command
        finally:
            process.terminate()


def read_echoes(file: Path) -> Counter[tuple[int, ...]]:
    """Return how often tshark finds each pair of ICMP type and sequence number in a file."""
    fields = run("tshark", "-n", "-r", str(file), "-Y", "icmp", "-Tfields", "-eicmp.type", "-eicmp.seq")
    return Counter(tuple(map(int, line.split())) for line in fields.splitlines())


def assert_has_each_answered_ping_once(file: Path, ping_output: str, minimum: int) -> None:
    answered = [int(number) for number in re.findall(r"bytes from .* icmp_seq=(\d+)", ping_output)]
    assert len(answered) >= minimum, ping_output
    echoes = read_echoes(file)
    counts = {number: (echoes[ECHO_REQUEST, number], echoes[ECHO_REPLY, number]) for number in answered}
    assert {number: pair for number, pair in counts.items() if pair != (1, 1)} == {}
    print(f"the capture has each of {len(answered)} answered pings once")


class FastPing:
    """A ping with an interval of 10 ms in a lab. It writes to a file, because a full pipe would pause it."""

    def __init__(self, log: Path) -> None:
        self._log = log

    @contextmanager
    def running(self, lab: Lab, host: str, namespace: str, address: str) -> Iterator[None]:
        ping = f"ip netns exec {namespace} ping -n -i 0.01 -c 25000 {address}"
        self._log.touch()
        with started(lab.process(host, "sh", "-c", f"echo ready; exec {ping} >{self._log}"), "ready") as job:
            self.await_replies()
            yield
            job.stop(128 + signal.SIGTERM)

    @property
    def output(self) -> str:
        return self._log.read_text()

    def await_replies(self) -> None:
        """Wait for 50 more replies."""
        goal = self.output.count("bytes from") + 50
        until(lambda: self.output.count("bytes from") >= goal, "the ping receives replies")


def find_tcpdumps() -> list[int]:
    """Return the PIDs of the running tcpdump processes of captures and of their parents, in all lab hosts."""
    return [int(pid) for pid in run("pgrep", "-f", "/tcpdump .*--immediate-mode -B", check=False).split()]
