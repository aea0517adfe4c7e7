"""Fixtures of tests that call the API or the command line. A file with a need of its own defines its own."""

from collections.abc import Iterator
from pathlib import Path

import pytest

lazy from tests.support.api.command_line import CommandLine
lazy from tests.support.api.served_api import Served, served_api


@pytest.fixture
def api() -> Iterator[Served]:
    """The API over a service in memory."""
    with served_api() as served:
        yield served


@pytest.fixture
def cli(api: Served, tmp_path: Path) -> CommandLine:
    """The command line, whose daemon is `api`."""
    return CommandLine(api.socket, tmp_path)


@pytest.fixture
def no_daemon(tmp_path: Path) -> CommandLine:
    """The command line without a daemon."""
    return CommandLine(tmp_path / "api.sock", tmp_path)
