"""Fixtures that start a real daemon with its database and switch."""

from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack, reused, shared, stack
from tests.support.scenarios.acl import apply_lan, example

__all__ = ["reused", "shared", "stack"]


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
