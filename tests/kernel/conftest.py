"""The tests in this folder have no meaning on the userspace datapath."""

import pytest

from tests.support.daemon import forked

forked.import_beside()  # in an emulated machine it takes a minute


@pytest.fixture(scope="session", autouse=True)
def kernel_datapath(datapath: str) -> None:
    assert datapath == "system", "run these tests with: scripts/test --datapath kernel tests/kernel"
