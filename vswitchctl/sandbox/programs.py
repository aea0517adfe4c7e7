"""Supply the programs with which Mininet and the commands of a handout run unedited in a sandbox.

Mininet is neither patched nor imported. Instead, init covers `/usr/local/sbin` with the scripts of
`sandbox/scripts/`, and links the host's own programs there. A directory that is only added to `PATH` would
not survive the login shell of tmux.

- `sudo`: It runs the command with the system's `PATH` first.
- `ovs-vsctl` and the other clients of Open vSwitch: They wait until the sandbox has started the switch.
- `ovs-vsctl`: A new bridge gets the userspace datapath, and after a new port, the devices of all namespaces
  lose their checksum offload.
- `ethtool`: It keeps that offload off, although Mininet's `TCLink` turns it on.
- `iperf`: The server reports a rate for Mininet's empty test connection, without which `iperf` at the prompt
  never returns on Debian 12.
- `cgset` and the other programs for cgroups: They let `CPULimitedHost` start, and warn of its limits.
- `mnexec`: A new host inherits the sandbox's settings, such as the congestion control, and not the server's.
- `xhost`: It ignores Mininet's request to open the display to root.
- `controller`, `python`: If the host lacks them, they run `ovs-testcontroller` and `python3`. The first is a
  link, so its process has the name that `mn -c` kills.
- `ryu`, `ryu-manager`, `osken-manager`: If the host lacks them, they run `vswitchctl app` in a process of
  their own name.
"""

import os
import shlex
import shutil
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import mount
from vswitchctl.runtime.sandbox import STARTED
from vswitchctl.sandbox.cgroups import CGROUP_PROGRAMS
from vswitchctl.sandbox.files import keep_host_directory
from vswitchctl.sandbox.wait import WAIT_COMMAND

PROGRAMS: Final = Path("/usr/local/sbin")
"""This directory is first in root's PATH, even after the login shell of tmux has reset that variable."""

_SCRIPTS: Final = Path(__file__).with_name("scripts")
_SYSTEM_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_ALWAYS_SUPPLIED: Final = ("sudo", "xhost")

_SWITCH_CLIENTS: Final = ("ovs-vsctl", "ovs-ofctl", "ovs-appctl", "ovsdb-client", "ovs-tcpdump")
_WAIT_FOR_START: Final = f"[ -e {STARTED} ] || {shlex.join(WAIT_COMMAND)} || exit\n"

_RYU_PROGRAMS: Final = ("ryu", "ryu-manager", "osken-manager")
"""Mininet and handouts run these programs. One that is installed gets no substitute."""


def install_programs() -> None:
    """Cover the directory with a tmpfs that has the scripts, and links to the host's own programs."""
    if not PROGRAMS.is_dir():
        return
    host_programs = keep_host_directory(PROGRAMS)
    search_path = os.pathsep.join((*os.get_exec_path(), _SYSTEM_PATH))
    search_path = search_path.replace(str(PROGRAMS), str(host_programs))
    scripts = dict(_compose_scripts(search_path))
    mount("tmpfs", str(PROGRAMS), "tmpfs", "mode=755")
    for name, text in scripts.items():
        (PROGRAMS / name).write_text(text)
        (PROGRAMS / name).chmod(0o755)
    for program in host_programs.iterdir():
        if program.name not in scripts:
            (PROGRAMS / program.name).symlink_to(program.readlink() if program.is_symlink() else program)
    _link_controller(search_path)


def _link_controller(search_path: str) -> None:
    """Supply Mininet's default controller. Unlike a script, a link gives it the name that `mn -c` kills."""
    substitute = shutil.which("ovs-testcontroller", path=search_path)
    if substitute and not shutil.which("controller", path=search_path):
        with suppress(FileExistsError):  # The host has a file of that name that is not a program.
            (PROGRAMS / "controller").symlink_to(substitute)


def _compose_scripts(search_path: str) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each script. It finds the program that it stands for in `$original`."""
    bodies = dict.fromkeys(_SWITCH_CLIENTS, 'exec "$original" "$@"\n')
    bodies |= {script.name: script.read_text() for script in _SCRIPTS.iterdir()}
    bodies |= dict.fromkeys(CGROUP_PROGRAMS, bodies["cgset"])
    for name, body in bodies.items():
        original = shutil.which(name, path=search_path) or ""
        if original or name in _ALWAYS_SUPPLIED:
            variables = {"original": original, "python": sys.executable, "system_path": _SYSTEM_PATH}
            settings = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
            wait = _WAIT_FOR_START if name in _SWITCH_CLIENTS else ""
            yield name, f"#!/bin/sh\n{settings}{wait}{body}"
    for name in _RYU_PROGRAMS:
        if not shutil.which(name, path=search_path):
            command = (sys.executable, "-P", "-m", "vswitchctl.cli.ryu_programs", name)
            yield name, f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n'
    if not shutil.which("python", path=_SYSTEM_PATH):  # That of a virtual environment would lack Mininet.
        yield "python", '#!/bin/sh\nexec python3 "$@"\n'
