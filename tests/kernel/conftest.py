"""One vswitchctl on the kernel's datapath, which all tests here share: a daemon takes long to start there.

They run in the machine of `scripts/kernel-vm`.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.daemon import forked
from tests.support.daemon.stack import Stack, as_before, destroy_all, running

forked.import_beside()  # in an emulated machine it takes a minute


@pytest.fixture(scope="session")
def daemon() -> Iterator[Stack]:
    """A running one for the whole session. Tests take `stack`."""
    module = Path("/sys/module/openvswitch")
    assert module.exists(), "the kernel has no Open vSwitch: scripts/kernel-vm runs a command on one that has"
    with running() as it:
        yield it


@pytest.fixture
def stack(daemon: Stack) -> Iterator[Stack]:
    """The shared one without a topology, as each test finds and leaves it."""
    daemon.cli("up")
    with as_before():
        yield daemon
        destroy_all(daemon)
