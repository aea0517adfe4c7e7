"""A host: a disk that is booted with systemd in its own namespaces and cgroup."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from tests.support.installed.disk import Disk
from vswitchctl.drivers.syscalls import pidfd_open, pidfd_send_signal

BOOT = Path(__file__).with_name("boot.sh")

COMMAND_TIMEOUT = 240
"""Seconds that a command, a boot or a shutdown may take on a busy machine."""

ENVIRONMENT = {
    "HOME": "/root",
    "LANG": "C.UTF-8",
    "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
    "DEBIAN_FRONTEND": "noninteractive",
    "COLUMNS": "200",
}


class Host:
    """A host that is powered off until `boot` is called.

    Each boot creates a new network namespace, and calls `plug_nics` before systemd starts.
    """

    def __init__(self, name: str, disk: Disk, plug_nics: Callable[[Host], None] | None = None) -> None:
        self.name = name
        self._disk = disk
        self._plug_nics = plug_nics
        self._boot_script: subprocess.Popen[str] | None = None
        self._pidfd: int | None = None
        self.results: list[subprocess.CompletedProcess[str]] = []
        """The results of the scripts that have run on the host."""
        self.pid = 0
        """The PID of the host's process 1, as the caller sees it."""

    @property
    def is_running(self) -> bool:
        return self._boot_script is not None and self._boot_script.poll() is None

    def boot(self) -> None:
        """Start systemd, and wait until it has started the host's services."""
        log = self._disk.directory / "boot.log"
        with log.open("w") as stderr:
            self._boot_script = subprocess.Popen(
                ["unshare", "--mount", "--cgroup", "--", "bash", BOOT, self._disk.directory, self.name],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
                text=True,
            )
        assert self._boot_script.stdin and self._boot_script.stdout
        with self._boot_script.stdin as go_ahead, self._boot_script.stdout as output:
            pid = output.readline()
            assert pid, f"{self.name} did not boot:\n{log.read_text()}"
            self.pid = int(pid)
            self._pidfd = pidfd_open(self.pid)
            if self._plug_nics:
                self._plug_nics(self)
            go_ahead.write("\n")
        self.run("until systemctl is-active -q multi-user.target 2>/dev/null; do sleep 0.2; done")

    def reboot(self) -> None:
        """Have systemd shut the host down, and boot the same disk again."""
        assert self._boot_script and self._pidfd is not None
        # SIGRTMIN+5 starts reboot.target: systemd(1). `systemctl reboot` could be killed before it returns.
        pidfd_send_signal(self._pidfd, signal.SIGRTMIN + 5)
        self._boot_script.wait(COMMAND_TIMEOUT)
        self.power_off()
        self.boot()

    def power_off(self) -> None:
        """Kill all processes of the host. Its mounts, devices and cgroup disappear with them."""
        if self._pidfd is not None:
            with contextlib.suppress(ProcessLookupError):  # systemd has already ended after a shutdown.
                pidfd_send_signal(self._pidfd, signal.SIGKILL)
            os.close(self._pidfd)
            self._pidfd = None
        if self._boot_script:
            self._boot_script.wait(COMMAND_TIMEOUT)
            self._boot_script = None

    def call(self, script: str, timeout: float = COMMAND_TIMEOUT) -> subprocess.CompletedProcess[str]:
        """Run a shell script as root on the host. The script ends at the first command that fails."""
        enter = ("nsenter", "--target", str(self.pid), "--all", "--")
        shell = ("setpriv", "--bounding-set", "-sys_module,-sys_time", "bash", "-euo", "pipefail", "-c")
        # The output goes to files, because a background process would keep a pipe open.
        with tempfile.TemporaryFile("w+") as stdout, tempfile.TemporaryFile("w+") as stderr:
            exit_code = subprocess.call(
                [*enter, "timeout", "--verbose", "--kill-after=10", str(timeout), *shell, script],
                env=ENVIRONMENT,
                umask=0o022,
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
            )
            stdout.seek(0)
            stderr.seek(0)
            result = subprocess.CompletedProcess(script, exit_code, stdout.read(), stderr.read())
        self.results.append(result)
        return result

    def run(self, script: str) -> str:
        """Run a shell script that must succeed, and return its standard output."""
        result = self.call(script)
        assert result.returncode == 0, (
            f"on {self.name}, exit code {result.returncode}: {script}\n{result.stdout}{result.stderr}"
        )
        return result.stdout

    def succeeds(self, script: str) -> bool:
        return self.call(script).returncode == 0

    def path(self, path: str) -> Path:
        """Return the path by which the caller reaches a file of the running host."""
        return Path(f"/proc/{self.pid}/root{path}")

    def write(self, path: str, text: str) -> None:
        """Create or replace a file that all users of the host can read."""
        self.run(f"install -D --mode=644 /dev/null {path}")
        self.path(path).write_text(text)

    def upload(self, file: Path, path: str) -> None:
        """Copy a file to the host, where all users can read it."""
        self.write(path, "")
        shutil.copyfile(file, self.path(path))

    def install_package(self, package: Path) -> None:
        """Install vswitchctl as docs/how-to/install.md says, and wait until its service is ready."""
        self.run("rm -f /var/tmp/vswitchctl_*.deb")
        self.upload(package, f"/var/tmp/{package.name}")
        self.run("cd /var/tmp; apt install -y ./vswitchctl_*.deb")
        self.wait_for_service()

    def wait_for_service(self) -> None:
        """Wait until the service is ready. The package waits only 20 seconds for that."""
        self.run("while [[ $(systemctl is-active vswitchctl) == activating ]]; do sleep 0.2; done")
        self.run("systemctl is-active vswitchctl")

    def journal(self, *options: str) -> str:
        """Return the journal of all boots. The options are passed to journalctl."""
        result = self.call(
            f"journalctl --sync; journalctl --no-pager -o short-precise {' '.join(options)}", 30
        )
        return result.stdout + result.stderr
