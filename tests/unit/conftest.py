"""Fixtures of tests that call the API or the command line. A file with a need of its own defines its own."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from tests.support.api.command_line import CommandLine
    from tests.support.api.served_api import Served


@pytest.fixture
def api() -> Iterator[Served]:
    """The API over a service in memory."""
    from tests.support.api.served_api import served_api

    with served_api() as served:
        yield served


@pytest.fixture
def cli(api: Served, tmp_path: Path) -> CommandLine:
    """The command line, whose daemon is `api`."""
    from tests.support.api.command_line import CommandLine

    return CommandLine(api.socket, tmp_path)


@pytest.fixture
def no_daemon(tmp_path: Path) -> CommandLine:
    """The command line without a daemon."""
    from tests.support.api.command_line import CommandLine

    return CommandLine(tmp_path / "api.sock", tmp_path)
