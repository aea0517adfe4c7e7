"""Give a sandbox the files that FRR has after its installation, if the server's are not readable."""

from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import mount

_CONFIGURATION: Final = Path("/etc/frr")
_PROGRAMS: Final = Path("/usr/lib/frr")
_LOG_BUFFERS: Final = Path("/var/tmp/frr")  # noqa: S108 - FRR has this path built in.


def prepare_frr() -> None:
    """Write the files that the sandbox's copy of /etc lacks."""
    if not _CONFIGURATION.is_dir() or _CONFIGURATION.is_mount() or not _PROGRAMS.is_dir():
        return
    Path("/run/frr").mkdir()
    _cover_log_buffers()
    texts = {
        "daemons": _list_daemons(),
        "frr.conf": "log syslog informational\n",
        "vtysh.conf": "service integrated-vtysh-config\n",
    }
    for name, text in texts.items():
        file = _CONFIGURATION / name
        if not file.exists(follow_symlinks=False):
            file.write_text(text)


def _cover_log_buffers() -> None:
    """FRR closes this directory to other users, so only the first sandbox on a server could use it."""
    with suppress(OSError):  # FRR runs without the directory, and warns.
        _LOG_BUFFERS.mkdir(exist_ok=True)
        if not _LOG_BUFFERS.is_symlink():
            mount("tmpfs", str(_LOG_BUFFERS), "tmpfs", "mode=755")


def _list_daemons() -> str:
    """Return the file in which a handout turns a daemon on, by replacing a line such as 'ospfd=no'."""
    daemons = sorted(program.name for program in _PROGRAMS.glob("*d") if program.is_file())
    lines = [f"{daemon}=no" for daemon in daemons if daemon not in ("mgmtd", "staticd")]  # These always run.
    lines.append("vtysh_enable=yes")
    lines += [f'{daemon}_options="-A 127.0.0.1"' for daemon in ("zebra", *daemons)]
    return "".join(f"{line}\n" for line in lines)
