"""Follow the tutorials as a reader does: save the files, run the commands and compare the output.

A command must succeed, unless its remark says "The exit code is N." A text block directly below the commands
is their output. The lines of the text block must be printed in that order, and "..." stands for omitted text.
"""

import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.documents import Block, blocks, prose
from tests.support.ordinary_users import User
from tests.support.paths import ROOT
from tests.support.vms.domain import guest_files
from vswitchctl.runtime.time_scale import scaled

TUTORIALS = ("first-network", "first-vm", "three-hosts", "fat-tree", "from-mininet", "mininet-course")

TUTORIAL_TIMEOUT = scaled(280)

INSTALLATION_COMMANDS = ("scripts/setup", "apt-get install", "sudo apt-get install")
"""The test environment has already installed everything that these commands install."""

SANDBOX_LINES = {
    "vswitchctl sandbox": "export -f expect_code; vswitchctl sandbox bash /dev/fd/30 30<<'EXIT' || exit",
    "exit": "EXIT",
}
"""The commands between these two lines are typed into the shell of the sandbox."""

VARYING_VALUES = re.compile(
    r"""
    [\d./]+\ ?(ms|s|milliseconds)\b  # durations
    | \d+\ connections?\b            # counts that depend on the datapath or on timing
    | (?<=core-\d-\d)\ +[1-3]\d\d\b  # about a quarter of 1,000 packets
    """,
    re.VERBOSE,
)


def file_name(file: Block) -> str:
    """Return the name under which the sentence above the block tells the reader to save it."""
    above = [line.text for line in prose(file.document) if line.number < file.lines[0].number]
    match = re.search(r"Save the following file as `([^`]+)`:$", " ".join(above).strip())
    assert match, f"{file.document}:{file.lines[0].number}: the page does not name this file"
    return match[1]


def output_path(directory: Path, commands: Block) -> Path:
    return directory / f"output-{commands.lines[0].number}"


def build_script(page: str, directory: Path) -> str:
    """Return a bash script that follows the page, and that stops at the first unexpected exit code."""
    script = [
        "set -o pipefail",
        'expect_code() { (($1 == $2)) || { echo "$3: exit code $1, expected $2"; exit 1; }; }',
    ]
    steps = blocks("yaml", page) + blocks("python", page) + blocks("sh", page)
    for block in sorted(steps, key=lambda block: block.lines[0].number):
        if block.language != "sh":
            script.append(f"printf %s {shlex.quote(block.text)} >{file_name(block)}")
            continue
        script.append(f"exec >{output_path(directory, block)} 2>&1")
        for line in block.lines:
            if line.text in SANDBOX_LINES:
                script.append(SANDBOX_LINES[line.text])
            elif not line.text.startswith(INSTALLATION_COMMANDS):
                remark = re.search(r"# The exit code is (\d+)\.$", line.text)
                script += [line.text, f"expect_code $? {remark[1] if remark else 0} {page}:{line.number}"]
    return "\n".join(script)


def follow(page: str, directory: Path) -> subprocess.CompletedProcess[str]:
    """Run the page's commands in private namespaces, which the kernel deletes even after a failure.

    scripts/isolated fails if the page's own clean-up leaves a process, a device or a namespace behind.
    """
    (directory / "home").mkdir()
    environment = {
        **os.environ,
        "HOME": str(directory / "home"),
        # The page adds .venv to PATH, but the tests may run in another Python environment.
        "PATH": os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"])),
        "VSWITCHCTL_CONFIG": "",
        "VSWITCHCTL_RUN_DIR": str(directory / "run"),
        "VSWITCHCTL_STATE_DIR": str(directory / "state"),
    }
    script = directory / "script"
    script.write_text(build_script(page, directory))
    as_user = []
    if "vswitchctl sandbox" in script.read_text():
        user = User(directory)
        os.chown(directory / "home", user.uid, user.uid)
        as_user = [*user.prefix, "env", f"HOME={directory / 'home'}"]
    return subprocess.run(
        [ROOT / "scripts/isolated", *as_user, "bash", script],
        cwd=ROOT,
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=TUTORIAL_TIMEOUT,
        check=False,
    )


def stable_lines(text: str) -> list[str]:
    """Return the lines of an output without blank lines, column widths and values that vary."""
    lines = (" ".join(VARYING_VALUES.sub("*", line).split()) for line in text.splitlines())
    return [line for line in lines if line not in ("", "...")]


def shown_output(commands: Block) -> str:
    """Return the text block directly below the commands, or an empty string if there is none."""
    first_line = commands.lines[-1].number + 4  # Two fences and a blank line stand between the blocks.
    text_blocks = blocks("text", commands.document)
    return next((block.text for block in text_blocks if block.lines[0].number == first_line), "")


@pytest.fixture
def directory() -> Iterator[Path]:
    """A temporary directory whose path is short enough for Unix sockets."""
    with tempfile.TemporaryDirectory(prefix="vt", dir="/tmp") as path:
        yield Path(path)


@pytest.mark.parametrize("tutorial", TUTORIALS)
def test_a_tutorial_works_as_written(tutorial: str, directory: Path) -> None:
    page = f"docs/tutorials/{tutorial}.md"
    guest_files()  # Without a network, the page's scripts/guest needs the cached files.

    result = follow(page, directory)

    paths = {commands: output_path(directory, commands) for commands in blocks("sh", page)}
    outputs = {commands: path.read_text() for commands, path in paths.items() if path.exists()}
    assert result.returncode == 0, result.stderr + "".join(outputs.values())
    for commands, output in outputs.items():
        printed = iter(stable_lines(output))
        for line in stable_lines(shown_output(commands)):
            pattern = re.compile(".*".join(map(re.escape, line.split("..."))))
            assert any(map(pattern.fullmatch, printed)), (
                f"{page}:{commands.lines[0].number} did not print {line!r}:\n{output}"
            )
    assert not list((directory / "home").glob("[!.]*"))  # virt-install keeps its log in ~/.cache.
