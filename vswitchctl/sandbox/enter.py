"""Run a command in a sandbox, whose daemon starts meanwhile. The arguments are NAME COMMAND...

Only a child can enter a PID namespace, so this process stays and stands in for the command.
"""

import os
import re
import signal
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.config_file import PREFIX, VARIABLE
from vswitchctl.drivers import syscalls
from vswitchctl.drivers.single_user import ignore_user_changes
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.runtime.sandbox import DIRECTORY
from vswitchctl.sandbox.files import SPARE_HOME
from vswitchctl.sandbox.private_tmp import as_seen_inside
from vswitchctl.sandbox.programs import PROGRAMS
from vswitchctl.sandbox.requirements import explain_short_buffer
from vswitchctl.sandbox.session import Session
from vswitchctl.sandbox.start import start_in_background

_KEPT_SETTINGS: Final = ("TIME_SCALE", "LOG_LEVEL", "LOG_FORMAT", "FTP_HELPERS")
"""The other settings could lead to another daemon, or to its files."""

_TERMINAL_SERVERS: Final = ("TMUX", "TMUX_PANE", "TMUX_TMPDIR", "STY", "SCREENDIR")
"""These variables would lead tmux and screen to a server whose windows are outside the sandbox."""

_FORWARDED: Final = (
    signal.SIGHUP,
    signal.SIGINT,
    signal.SIGQUIT,
    signal.SIGTERM,
    signal.SIGUSR1,
    signal.SIGUSR2,
)
_SI_KERNEL: Final = 0x80  # From asm-generic/siginfo.h.
_SIGNAL_EXIT: Final = 128


def run(name: str, command: list[str], ports: Iterable[int] = ()) -> int:
    """Return the command's exit code as a shell would, and publish some ports meanwhile.

    This process stays in the sandbox's namespaces, and must have only one thread.
    """
    directory = Path.cwd()
    with Session(name) as session:
        os.setns(session.init, os.CLONE_NEWUSER | syscalls.HOST_NAMESPACES)
        try:
            os.chdir(as_seen_inside(directory))
        except OSError as error:
            raise UserError(
                f"the sandbox cannot use the current directory {directory}: {error.strerror}",
                "change to one of your own directories",
            ) from error
        ignore_user_changes()
        _relay_display(session)
        _set_environment()
        for port in ports:
            url = f"http://127.0.0.1:{session.publish(port)}"
            sys.stderr.write(f"note: outside the sandbox, only you can reach its port {port}, at {url}\n")
        sys.stderr.write(explain_short_buffer())
        start_in_background()
        code = _run_child(command)
    return code if code >= 0 else _SIGNAL_EXIT - code


def _relay_display(session: Session) -> None:
    """Keep the number of a display from `ssh -X`, under which sshd has stored its cookie."""
    forwarded = re.fullmatch(r"(?:localhost|127\.0\.0\.1)(:(\d{1,4})(\.\d+)?)", os.environ.get("DISPLAY", ""))
    if forwarded:
        session.relay_display(int(forwarded[2]))
        os.environ["DISPLAY"] = forwarded[1]


def _set_environment() -> None:
    for variable in list(os.environ):
        name = variable.upper()
        if name.startswith((PREFIX, "OVS_")) and name.removeprefix(PREFIX) not in _KEPT_SETTINGS:
            del os.environ[variable]
    os.environ[VARIABLE] = ""
    os.environ[f"{PREFIX}STATE_DIR"] = str(DIRECTORY / "state")
    os.environ[f"{PREFIX}LIBVIRT_URIS"] = "none"
    for variable in _TERMINAL_SERVERS:
        os.environ.pop(variable, None)
    os.environ["PATH"] = os.pathsep.join((str(PROGRAMS), *os.get_exec_path(), "/usr/sbin", "/sbin"))
    os.environ["debian_chroot"] = "sandbox"  # noqa: SIM112 - The prompts of Debian and Ubuntu show it.
    os.environ["QT_X11_NO_MITSHM"] = "1"  # The X server cannot see the sandbox's shared memory.
    if SPARE_HOME.exists():
        os.environ["HOME"] = str(SPARE_HOME)


def _run_child(command: list[str]) -> int:
    awaited = (*_FORWARDED, signal.SIGCHLD)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_BLOCK, (*awaited, signal.SIGTTOU))
    had_terminal = _has_terminal()
    # The command must not outlive this process. env(1) reports a program that cannot be run.
    words = ["setpriv", "--pdeathsig", "KILL", "--", "env", "--", *command]
    child = os.posix_spawnp(
        words[0], words, os.environ, setsigmask=(), setsigdef=(signal.SIGPIPE, signal.SIGXFSZ)
    )
    while True:
        received = signal.sigwaitinfo(awaited)
        if received.si_signo == signal.SIGCHLD:
            has_ended, status = os.waitpid(child, os.WNOHANG)
            if has_ended:
                break
        elif received.si_code != _SI_KERNEL or received.si_signo == signal.SIGHUP:
            os.kill(child, received.si_signo)  # The terminal sends Ctrl-C to the command itself.
    if had_terminal:  # A shell cannot give it back to a process group outside its PID namespace.
        with suppress(OSError):
            os.tcsetpgrp(0, os.getpgrp())
    return os.waitstatus_to_exitcode(status)


def _has_terminal() -> bool:
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:
        return False


if __name__ == "__main__":
    try:
        sys.exit(run(sys.argv[1], sys.argv[2:]))
    except (VswitchctlError, OSError) as failure:
        sys.exit(f"error: {failure}")
    except KeyboardInterrupt:
        sys.exit(_SIGNAL_EXIT + signal.SIGINT)
