"""Run the firewalls and the resolver of a prepared root in the network namespace of a test."""

import shlex
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.commands import run
from tests.support.installed.checkout import native_release
from tests.support.installed.packages import prepared_package
from tests.support.installed.roots import HYPERVISOR, prepared_root
from tests.support.waiting import until


class BorrowedPrograms(ExitStack):
    """A writable copy of the root, with a message bus of its own. It ends what it has started."""

    def __init__(self, root: Path) -> None:
        super().__init__()
        self.root = root

    def run(self, script: str) -> str:
        return run("chroot", str(self.root), "sh", "-ec", script)

    def succeeds(self, script: str) -> bool:
        return "succeeded" in self.run(f"if {script} 2>&1; then echo succeeded; fi")

    def write(self, path: str, text: str) -> None:
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def start(self, command: str) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(["chroot", self.root, *shlex.split(command)], stdin=subprocess.DEVNULL)
        self.callback(process.wait)
        self.callback(process.terminate)
        return process

    def start_bus(self) -> None:
        self.run("mkdir /run/dbus /run/systemd; dbus-uuidgen >/etc/machine-id")
        self.start("dbus-daemon --system --nofork --nopidfile --nosyslog")
        until((self.root / "run/dbus/system_bus_socket").exists, "the message bus runs")

    def mount(self, *arguments: str | Path) -> None:
        run("mount", *map(str, arguments))
        self.callback(run, "umount", "--lazy", str(arguments[-1]))


@contextmanager
def borrowed_programs(directory: Path, root: Path | None = None) -> Iterator[BorrowedPrograms]:
    """Borrow the programs of a root, which is that of a hypervisor by default."""
    lower = root or prepared_root(native_release(), HYPERVISOR, prepared_package())
    layers = directory / "layers"
    layers.mkdir()
    with BorrowedPrograms(layers / "root") as programs:
        programs.mount("-t", "tmpfs", "tmpfs", layers)
        for name in ("root", "upper", "work"):
            (layers / name).mkdir()
        (layers / "upper").chmod(0o755)
        options = f"lowerdir={lower},upperdir={layers}/upper,workdir={layers}/work"
        programs.mount("-t", "overlay", "-o", options, "overlay", programs.root)
        programs.mount("-t", "tmpfs", "-o", "mode=755", "tmpfs", programs.root / "run")
        for name in ("proc", "sys", "dev"):
            programs.mount("--bind", f"/{name}", programs.root / name)
        yield programs
