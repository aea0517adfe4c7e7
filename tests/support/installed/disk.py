"""The disk of a host: a Debian root directory with a private, writable layer."""

import shutil
import subprocess
from pathlib import Path

ENTER_ROOT = Path(__file__).with_name("enter_root.sh")


class Disk:
    """A directory in the layout that enter_root.sh expects."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    @classmethod
    def overlay(cls, root: Path, directory: Path) -> Disk:
        """Create a disk that shows a root directory and stores only the changes to it."""
        directory.mkdir()
        (directory / "lower").symlink_to(root)
        return cls(directory)

    @classmethod
    def copy(cls, root: Path, directory: Path) -> Disk:
        """Create a disk whose subdirectory `root` is a full copy of a root directory."""
        directory.mkdir()
        subprocess.run(["cp", "--archive", "--reflink=auto", str(root), str(directory / "root")], check=True)
        return cls(directory)

    def install(self, script: str, *files: Path) -> None:
        """Run a shell script on the disk without booting it. The files are copied to / first.

        The script uses this machine's network, so that it can download Debian packages.
        """
        staging = self.directory / ("upper" if (self.directory / "lower").exists() else "root")
        staging.mkdir(exist_ok=True)
        staging.chmod(0o755)
        for file in files:
            shutil.copy(file, staging)
        unshare = ("unshare", "--mount", "--pid", "--fork", "--kill-child", "--")
        result = subprocess.run(
            [
                *unshare,
                "bash",
                str(ENTER_ROOT),
                str(self.directory),
                "bash",
                "-euxo",
                "pipefail",
                "-c",
                script,
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        if result.returncode:
            raise RuntimeError(f"the installation in {self.directory} failed:\n{result.stdout}")
