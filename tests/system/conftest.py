"""The topology that many of these tests use. tests/support/daemon/sharing.py provides the daemon."""

from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import apply_lan, example


@pytest.fixture
def web_acl(stack: Stack, tmp_path: Path) -> tuple[Stack, Path]:
    """The daemon with the manual's topology `web-acl`, and the file of that topology."""
    file = tmp_path / "web-acl.yaml"
    apply_lan(stack, file, example())
    return stack, file


@pytest.fixture
def web(web_acl: tuple[Stack, Path]) -> Stack:
    """The daemon with the manual's topology `web-acl`."""
    return web_acl[0]
