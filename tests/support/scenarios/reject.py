"""Applies the manual's example of rules that reject, and checks that connections are refused."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import documents
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import (
    apply_lan,
    ask,
)


def example() -> str:
    """The documents' policy that rejects."""
    return documents.topology("web-told")


@pytest.fixture
def told(stack: Stack, tmp_path: Path) -> Iterator[tuple[Stack, Path]]:
    file = tmp_path / "web-told.yaml"
    apply_lan(stack, file, example())
    yield stack, file


def closes_at_once(namespace: str, address: str, port: int, kind: str = "tcp") -> bool:
    """Whether it is refused, and that long before a sender would have given up by itself."""
    return ask(namespace, address, port, kind) == "refused"
