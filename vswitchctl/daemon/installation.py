"""Set up a host for a vswitchctl that pip has installed, and undo that setup.

The Debian package installs the same files at the same paths, so it can later take them over.
"""

import hashlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.daemon import launch
from vswitchctl.daemon.service import UNIT, call_systemctl, is_managed_by_systemd
from vswitchctl.daemon.system_files import (
    DEFAULTS,
    SYSTEM_FILES,
    UPDATE_ETC,
    is_needed_by_firewalld,
    ship_files,
)
from vswitchctl.distribution import TC, install_remedy, locate_program
from vswitchctl.drivers.boot_records import BOOT_UNIT, BootRecords
from vswitchctl.drivers.libvirt.hooks import read_hook_state
from vswitchctl.drivers.libvirt.units import restart_command
from vswitchctl.drivers.processes.database_file import find_program
from vswitchctl.errors import Conflict, UserError
from vswitchctl.model.state.libvirt_hooks import SELINUX_REMEDY
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

LINK: Final = Path("/usr/bin/vswitchctl")
"""The unit starts this link to the command. On RHEL, sudo would not find a link in /usr/local/bin."""

EARLIER_DIRECTORIES: Final = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin")
"""systemd looks for a command in these directories before /usr/bin: "Command lines" in systemd.service(5)."""

CHECKSUMS: Final = Path("/etc/vswitchctl/.defaults.md5")
"""The script update-etc records here the original checksums of our files in /etc, to detect edits."""

OWN_DIRECTORIES: Final = ("/etc/vswitchctl", "/usr/lib/vswitchctl", "/usr/share/vswitchctl")

PROGRAM_TIMEOUT: Final = scaled(60.0)


def install(command: Path, settings: Settings, report: launch.Report, tell: launch.Report) -> None:
    """Install or update the system files, enable the services, and start or restart the daemon.

    `command` is the path of the script that pip has created. All checks run before the first change.
    `report` announces each step as it begins, and `tell` shows a message to the user.
    """
    _check_host()
    _check_command(command)
    _check_requirements()
    is_started_by_up = launch.is_started_by_up(settings)
    if not is_started_by_up:
        launch.check_no_overrides(settings)
    hooks_before = read_hook_state().installed
    report("files")
    _install_files(command, tell)
    tell(f"Installed the systemd units, the libvirt hooks, the settings file and the link {LINK}.")
    call_systemctl("daemon-reload")
    call_systemctl("enable", UNIT, BOOT_UNIT)
    os.sync()  # Other programs have written the files in /etc, and the next boot depends on them.
    if is_started_by_up:
        tell(
            "The running daemon was started by 'vswitchctl up' and not by systemd. To switch to the systemd "
            "service, run 'vswitchctl down' and then 'vswitchctl up'."
        )
    else:
        launch.restart(settings, report, tell)
    if read_hook_state().installed != hooks_before:
        tell(f"If libvirt is running, restart it once so that it finds the hooks: {restart_command()}")


def uninstall(settings: Settings, report: launch.Report, tell: launch.Report) -> None:
    """Stop and disable the services, and delete the system files that have not been edited."""
    _check_host()
    if not Path(DEFAULTS).exists():
        tell("The service is not installed.")
        return
    shared_nics = sorted(BootRecords(settings.state_dir, settings.run_dir).shared.read())
    if shared_nics:
        raise Conflict(
            f"cannot uninstall the service, because the host shares {', '.join(shared_nics)} with a bridge "
            "and would be unreachable after the next boot",
            "remove the uplink from its topology, or delete all networks with 'vswitchctl down --purge'",
        )
    if not launch.is_started_by_up(settings):
        launch.check_no_overrides(settings)
        launch.down(settings, purge=False, report=report, tell=lambda _: None)
        tell("Stopped the daemon and the intent database. Existing networks and the stored data are kept.")
    report("files")
    paths = [Path(file.path) for file in SYSTEM_FILES]
    units = [path.name for path in paths if _is_present_unit(path)]
    if units:
        call_systemctl("disable", *units)
    for kept_file, reason in _delete_files():
        tell(f"Kept {kept_file}, because {reason}.")
    call_systemctl("daemon-reload")
    os.sync()
    tell(f"Deleted the systemd units, the libvirt hooks and the link {LINK}.")


def _is_present_unit(path: Path) -> bool:
    return path.suffix == ".service" and path.is_file()


def _check_host() -> None:
    if _has_debian_package():
        raise Conflict(
            "the Debian package vswitchctl manages the service and its files on this host, even after "
            "'apt remove'",
            "use apt to install, upgrade or purge that package",
        )
    if not is_managed_by_systemd():
        raise UserError(
            "this host has no vswitchctl service, because systemd does not manage the host",
            "let your init system run 'vswitchctl up' at each boot",
        )


def _has_debian_package() -> bool:
    query = shutil.which("dpkg-query")
    if query is None:
        return False
    status = _run(query, "--show", "--showformat=${db:Status-Status}", "vswitchctl")
    return status.returncode == 0 and status.stdout != "not-installed"


def _check_command(command: Path) -> None:
    """Raise UserError unless the unit would start this very command, and the command would work there."""
    if command.name != LINK.name or _run(str(command), "version").returncode != 0:
        raise UserError(
            f"systemd could not start the daemon, because {command} is not a vswitchctl command that works "
            "without the environment variables of your shell",
            "install vswitchctl in a virtual environment, and run bin/vswitchctl of that environment",
        )
    for directory in (*EARLIER_DIRECTORIES, LINK.parent):
        candidate = Path(directory, LINK.name)
        if candidate.exists() and not _is_own_link(candidate) and not candidate.samefile(command):
            raise Conflict(
                f"systemd would start {candidate} instead of {command}", "uninstall one of the two commands"
            )


def _is_own_link(command: Path) -> bool:
    """Check whether a command is the link of an earlier installation, which `install` replaces."""
    # The command has the link's name, so only the directories are compared. They are resolved, because one
    # such as /usr/sbin may link to /usr/bin.
    return LINK.is_symlink() and command.parent.resolve() == LINK.parent.resolve()


def _check_requirements() -> None:
    find_program("ovs-vswitchd")
    hooks = read_hook_state()
    if hooks.lacks_tc:
        raise UserError("the libvirt hooks and the boot service need the program tc", install_remedy(TC))
    # Only the first installation is refused, because a later one does not restore hooks that were deleted.
    # If SELinux forbids hooks that are already installed, `doctor` reports that.
    if hooks.is_denied_by_selinux and _is_first_installation():
        raise UserError(
            "with the hooks of vswitchctl, libvirt could start no network, because SELinux forbids hooks",
            f"{SELINUX_REMEDY}, and repeat this command",
        )


def _is_first_installation() -> bool:
    return not CHECKSUMS.exists()


def _install_files(command: Path, tell: launch.Report) -> None:
    umask = os.umask(0o022)
    try:
        ship_files(Path("/"))
    finally:
        os.umask(umask)
    if LINK.is_symlink() or not LINK.exists():
        LINK.unlink(missing_ok=True)
        LINK.symlink_to(command)
    for line in _run_checked(UPDATE_ETC).splitlines():
        tell(line.removeprefix("vswitchctl: "))
    restorecon = locate_program("restorecon")
    if restorecon:
        # A new file or directory inherits the SELinux label of its parent. -i skips the deleted files.
        _run_checked(restorecon, "-i", "-R", "/etc/libvirt/hooks", *(file.path for file in SYSTEM_FILES))


def _delete_files() -> Iterator[tuple[str, str]]:
    """Delete the system files during the iteration, and yield (path, reason) for each file that stays."""
    # Each line is '<MD5 checksum> <path>'. The list includes files that only an earlier release installed.
    lines = CHECKSUMS.read_text().splitlines() if CHECKSUMS.exists() else []
    for line in lines:
        checksum, path = line.split(maxsplit=1)
        file = Path(path)
        if file.is_symlink() or (file.exists() and _checksum(file) != checksum):
            yield path, "it was edited on this host"
        elif is_needed_by_firewalld(file):
            yield path, "a rule of firewalld uses it"
        else:
            file.unlink(missing_ok=True)
    CHECKSUMS.unlink(missing_ok=True)
    for system_file in SYSTEM_FILES:
        Path(system_file.shipped_path).unlink(missing_ok=True)
    if LINK.is_symlink():
        LINK.unlink()
    shutil.rmtree(DEFAULTS)
    for directory in OWN_DIRECTORIES:
        with suppress(OSError):  # The directory still has a file of the user.
            Path(directory).rmdir()


def _checksum(file: Path) -> str:
    return hashlib.md5(file.read_bytes(), usedforsecurity=False).hexdigest()


def _run(*command: str) -> subprocess.CompletedProcess[str]:
    """Run a program in the environment of a systemd service."""
    try:
        return subprocess.run(
            command,
            env={"PATH": os.pathsep.join((*EARLIER_DIRECTORIES, "/usr/bin", "/sbin", "/bin"))},
            cwd="/",
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=PROGRAM_TIMEOUT,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise UserError(f"{command[0]} did not finish in time", "repeat this command") from error


def _run_checked(*command: str) -> str:
    result = _run(*command)
    if result.returncode:
        raise UserError(
            f"{command[0]} failed: {' '.join(result.stderr.split())}",
            "correct the cause, and repeat this command",
        )
    return result.stdout
