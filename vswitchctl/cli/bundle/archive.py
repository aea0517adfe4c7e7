"""Write a bundle as a compressed tar archive, with a file that says what the bundle lacks."""

import io
import json
import os
import tarfile
import time
from collections.abc import Sequence
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import typer

import vswitchctl
from vswitchctl.cli.bundle.collect import MAX_BYTES, collect
from vswitchctl.cli.bundle.folder import Folder
from vswitchctl.cli.bundle.sources import ThroughDaemon
from vswitchctl.cli.common import context
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.views.common import View
from vswitchctl.pki.private_file import write_private
from vswitchctl.runtime.disk_faults import write_error
lazy from vswitchctl.cli.bundle.without_daemon import WithoutDaemon
lazy from vswitchctl.daemon.launch import running_settings

TOP_FOLDER: Final = "vswitchctl-bundle"


class Contents(View):
    """The file contents.json. `withheld` counts the lines of each log that may hold secrets."""

    version: str
    time: datetime
    max_bytes: int
    files: tuple[str, ...]
    missing: dict[str, str]
    cut: tuple[str, ...]
    withheld: dict[str, int]


def write_bundle(ctx: typer.Context, path: Path) -> Contents:
    """Collect a bundle, and write it to a new file that only its owner can read."""
    if os.path.lexists(path):
        raise UserError(f"the file {path} already exists", "choose another file")
    if not path.parent.is_dir() or not os.access(path.parent, os.W_OK):
        raise UserError(
            f"cannot create the file {path}", "choose a directory that exists and that you can write to"
        )
    folders = _collect(ctx)
    contents = _describe(folders)
    try:
        write_private(path, _pack(folders, contents))
    except OSError as error:
        raise write_error(f"cannot write {path}", path, error, "choose another path") from error
    return contents


def _collect(ctx: typer.Context) -> list[Folder]:
    daemon = context.daemon_at(ctx)
    host = context.invocation(ctx).host
    try:
        source = ThroughDaemon(daemon)
    except Unreachable as error:
        if not isinstance(daemon, Path):  # This computer's files say nothing about a remote daemon.
            raise
        settings = running_settings(context.settings(ctx))
        with closing(WithoutDaemon(settings, error.message)) as files:
            return collect(files, settings.host if host == "." else host)
    return collect(source, source.host if host == "." else host)


def _describe(folders: Sequence[Folder]) -> Contents:
    files = {}
    missing = {}
    for folder in folders:
        files.update(folder.files)
        missing.update(folder.missing)
    return Contents(
        version=vswitchctl.__version__,
        time=datetime.now(UTC),
        max_bytes=MAX_BYTES,
        files=tuple(files),
        missing=missing,
        cut=tuple(name for name, file in files.items() if file.is_cut),
        withheld={name: file.withheld for name, file in files.items() if file.withheld},
    )


def _pack(folders: Sequence[Folder], contents: Contents) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz", compresslevel=6) as archive:
        _add(archive, "contents.json", json.dumps(contents.model_dump(mode="json"), indent=2).encode())
        for folder in folders:
            for name, file in folder.files.items():
                _add(archive, name, b"".join(file.lines))
    return packed.getvalue()


def _add(archive: tarfile.TarFile, name: str, content: bytes) -> None:
    member = tarfile.TarInfo(f"{TOP_FOLDER}/{name}")
    member.size = len(content)
    member.mode = 0o600
    member.mtime = int(time.time())
    archive.addfile(member, io.BytesIO(content))
