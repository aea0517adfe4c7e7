"""Find tcpdump, and run it for the jobs that need no network device."""

import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from subprocess import DEVNULL, PIPE
from typing import IO, Final, cast

from vswitchctl.distribution import TCPDUMP, install_remedy, locate_program
from vswitchctl.errors import UserError
from vswitchctl.runtime.time_scale import scaled

FILTER_TIMEOUT: Final = scaled(10.0)


def find_tcpdump() -> str:
    """Return the path of tcpdump. Raise UserError if tcpdump is not installed."""
    path = locate_program("tcpdump")
    if path is None:
        raise UserError("tcpdump is not installed", install_remedy(TCPDUMP))
    return path


def extract_error(stderr: bytes) -> str:
    """Return the last line that tcpdump printed, without the name of the program."""
    _, _, last_line = stderr.decode(errors="replace").strip().rpartition("\n")
    return last_line.removeprefix("tcpdump: ")


def check_filter(expression: str) -> None:
    """Raise UserError if tcpdump cannot compile the filter."""
    remedy = "use the syntax of pcap-filter(7), such as 'tcp port 80'"
    if not (expression.isascii() and "".join(expression.split()).isprintable()):
        raise UserError("the filter is invalid: it may contain only printable ASCII characters", remedy)
    # Without -i, the option -d compiles the filter and opens no device. `--` ends the options.
    command = [find_tcpdump(), "-d", "-y", "EN10MB", "--", expression]
    try:
        subprocess.run(command, stdin=DEVNULL, capture_output=True, timeout=FILTER_TIMEOUT, check=True)
    except subprocess.CalledProcessError as error:
        raise UserError(f"the filter is invalid: {extract_error(error.stderr)}", remedy) from None
    except subprocess.TimeoutExpired:
        raise UserError(
            "tcpdump did not compile the filter in time", "use IP addresses instead of host names"
        ) from None


@contextmanager
def decoding(print_line: Callable[[str], None]) -> Iterator[IO[bytes]]:
    """Yield a pipe for a pcap stream, and call `print_line` with tcpdump's description of each packet."""
    command = [find_tcpdump(), "-n", "-l", "-r", "-"]
    # In its own session, tcpdump does not receive Ctrl-C. It exits at the end of its input.
    with (
        subprocess.Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, start_new_session=True) as process,
        ThreadPoolExecutor(1) as thread,
    ):
        stdin, stdout, stderr = cast(list[IO[bytes]], [process.stdin, process.stdout, process.stderr])

        def print_output() -> None:
            try:
                for line in stdout:
                    print_line(line.decode(errors="replace").rstrip().expandtabs())
            except OSError:
                process.kill()
                raise

        printing = thread.submit(print_output)
        try:
            with stdin:
                yield stdin
        finally:
            printing.result()
            if process.wait():
                raise UserError(
                    f"tcpdump cannot print the packets: {extract_error(stderr.read())}",
                    "write the packets to a file with -w FILE",
                )
