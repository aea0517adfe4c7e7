"""Run commands as users without any privilege."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.paths import ROOT
from vswitchctl.runtime.time_scale import scaled

FIRST_UID = 60600
"""Neither Debian nor systemd gives out the IDs from here to 60700."""


class User:
    def __init__(self, home: Path, number: int = 0) -> None:
        home.mkdir(exist_ok=True)
        self.home = home
        self.uid = FIRST_UID + number
        self.prefix = [str(ROOT / "scripts/lib/as-user"), str(self.uid), str(home)]

    def save(self, name: str, text: str) -> None:
        (self.home / name).write_text(text)
        (self.home / name).chmod(0o644)

    def run(self, *command: str, code: int = 0) -> str:
        """Return everything that a command prints."""
        done = subprocess.run(
            [*self.prefix, *command],
            input="",
            capture_output=True,
            text=True,
            timeout=scaled(120),
            check=False,
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def in_sandbox(self, script: str, code: int = 0) -> str:
        return self.run("vswitchctl", "sandbox", "bash", "-ec", script, code=code)

    @contextmanager
    def terminal(self, script: str) -> Iterator[subprocess.Popen[str]]:
        """Run a script in the user's sandbox, and stay there for the block."""
        command = [*self.prefix, "vswitchctl", "sandbox", "bash", "-ec", f"{script}\ncat"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            yield process

    def processes(self) -> list[str]:
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if f"Uid:\t{self.uid}\t" in (process / "status").read_text():
                    found.append((process / "cmdline").read_text())
        return [command for command in found if command]
