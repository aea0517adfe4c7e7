"""Git repositories that tests create."""

import subprocess
from pathlib import Path

SETTINGS = ("safe.directory=*", "user.name=test", "user.email=test@localhost", "commit.gpgSign=false")


def git(directory: Path, *arguments: str) -> str:
    command = ["git"]
    for setting in SETTINGS:
        command += ["-c", setting]
    return subprocess.check_output([*command, *arguments], cwd=directory, text=True)


def commit_all(directory: Path) -> None:
    git(directory, "add", "--all")
    git(directory, "commit", "--quiet", "--allow-empty", "--message", "Add the source")
