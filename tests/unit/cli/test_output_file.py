"""The option --output replaces a file completely or not at all."""

import json
import os
import resource
import stat
from pathlib import Path

import pytest

from tests.support.api.command_line import CommandLine
from vswitchctl.cli.common.output_file import replace_file
from vswitchctl.errors import UserError


def test_mode_owner_and_links_stay_and_a_reader_sees_the_old_file(tmp_path: Path) -> None:
    file = tmp_path / "shop.yaml"
    file.write_text("old")
    file.chmod(0o640)
    if os.geteuid() == 0:
        os.chown(file, 1234, 5678)
    os.utime(file, (1, 1))
    before = file.stat()
    link = tmp_path / "link.yaml"
    link.symlink_to(file.name)
    with file.open() as reader:
        replace_file(link, b"new")
        assert reader.read() == "old"
    after = file.stat()
    assert (after.st_mode, after.st_uid, after.st_gid) == (before.st_mode, before.st_uid, before.st_gid)
    assert after.st_mtime > 1
    assert link.is_symlink() and file.read_text() == "new"
    assert set(tmp_path.iterdir()) == {file, link}


def test_a_write_that_fails_halfway_leaves_the_file(tmp_path: Path) -> None:
    file = tmp_path / "shop.yaml"
    file.write_text("old")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (2**20, limits[1]))
    try:
        with pytest.raises(UserError, match=r"cannot write .*shop\.yaml: File too large"):
            replace_file(file, bytes(2**21))
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert file.read_text() == "old"
    assert list(tmp_path.iterdir()) == [file]


def test_a_pipe_stays_a_pipe(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    with os.fdopen(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        replace_file(pipe, b"new")
        assert reader.read() == b"new"
    assert stat.S_ISFIFO(pipe.stat().st_mode)


def test_each_command_saves_what_it_would_print(cli: CommandLine, tmp_path: Path) -> None:
    source = cli.write_topology()
    assert cli.run("apply", "--yes", source).code == 0
    file = tmp_path / "saved.yaml"
    for command in (
        ("export", "pair"),
        ("export", "pair", "--json"),
        ("history", "pair", "--show", "1"),
        ("convert", source),
        ("graph", source, "--format", "dot"),
        ("schema",),
        ("completion", "bash"),
        ("completion", "zsh"),
    ):
        file.write_text("old")
        inode = file.stat().st_ino
        saved = cli.run(*command, "--output", str(file))
        assert (saved.code, saved.out) == (0, ""), saved.err
        assert file.read_text().rstrip() == cli.run(*command).out.rstrip() != ""
        assert file.stat().st_ino != inode


def test_export_replaces_its_own_argument_but_never_with_less(cli: CommandLine) -> None:
    source = cli.write_topology()
    assert cli.run("apply", "--yes", source).code == 0
    text = cli.run("export", "pair").out
    copy = cli.write("copy.yaml", f"{text}\n\n")
    assert cli.run("export", copy, "-o", copy).code == 0
    assert (cli.directory / copy).read_text() == text
    for name, file, content, reason in (
        ("pear", "copy.yaml", text, "pear"),
        ("pair", "copy.yaml", f"# Keep this.\n{text}", "would lose its comments"),
        ("pair", "program.py", "topology = 1", "export writes YAML"),
    ):
        path = cli.write(file, content)
        refused = cli.run("export", name, "-o", path)
        assert refused.code != 0 and reason in " ".join(refused.err.split())
        assert (cli.directory / path).read_text() == content


def test_a_bare_word_is_still_a_format(cli: CommandLine) -> None:
    assert cli.run("apply", "--yes", cli.write_topology()).code == 0
    assert json.loads(cli.run("export", "pair", "-o", "json").out)["topology"] == "pair"
    assert "write ./wide" in " ".join(cli.run("export", "pair", "--output=wide").err.split())
