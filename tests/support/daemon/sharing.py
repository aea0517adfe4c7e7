"""A pytest plugin whose fixtures give a test a running daemon with its database and switch.

Starting a daemon costs more than most tests do, so the tests of a run share one. A test that asks about the
daemon's past, such as generations or events, or that changes its settings, needs `fresh_stack`.
"""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from fnmatch import fnmatchcase

import pytest

from tests.support.daemon.forked import IS_REAL_BY_REQUEST, REAL_STARTS
from tests.support.daemon.stack import Stack, as_before, destroy_all, running, started

FILES_WITH_REAL_STARTS = (
    *("acceptance/*", "installation/*", "bench/*", "chaos/*"),
    *("*upgrade*", "*release*", "*boot*", "*power*", "*quickstart*", "*/test_lab.py"),
    *("system/test_restart.py", "system/test_supervision.py", "system/test_service_limits.py"),
    *("system/test_late_switch.py", "system/test_garbage.py", "system/test_parallel_clients.py"),
    "multihost/test_soak.py",
)
"""These tests concern the package, upgrades, the start or the memory of a daemon, so no daemon is forked.

Forked daemons also share the seed of Python's hashes. The soak test must find hosts that disagree by it.
"""


class SharedDaemon:
    """The daemon that the tests of one run share. It starts and stops between tests."""

    def __init__(self, session: pytest.Session) -> None:
        self._session = session
        self._cleanup = ExitStack()
        self._stack: Stack | None = None
        self._failures_at_start = 0
        self._borrowers = 0

    def start(self) -> None:
        """Start the daemon unless it runs. Replace it if a test may have left a trace in it.

        A failed test may have damaged the daemon, and `doctor` reports every restart of one of its servers.
        """
        has_restarts = self._stack is not None and (self._stack.run_dir / "restarts.json").exists()
        if has_restarts or self._session.testsfailed > self._failures_at_start:
            self.stop()
        if self._stack is None:
            self._failures_at_start = self._session.testsfailed
            self._stack = self._cleanup.enter_context(started())

    def stop(self) -> None:
        """Stop the daemon, unless the topologies of a file still need it."""
        if not self._borrowers:
            self._stack = None
            self._cleanup.close()

    @contextmanager
    def borrowed(self) -> Iterator[Stack]:
        """Lend the daemon, then destroy its topologies and check that nothing is left."""
        assert self._stack is not None
        self._borrowers += 1
        try:
            with as_before():
                yield self._stack
                destroy_all(self._stack)
        finally:
            self._borrowers -= 1


DAEMON = pytest.StashKey[SharedDaemon]()


def shares_daemon(item: pytest.Item) -> bool:
    return "shared_daemon" in item.fixturenames


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run the files that share the daemon first, so that the other files do not interrupt it."""
    files_with_topologies = {item.path for item in items if "shared" in item.fixturenames}
    for item in items:
        if item.path in files_with_topologies and {"stack", "fresh_stack"} & set(item.fixturenames):
            raise pytest.UsageError(
                f"{item.nodeid} needs a daemon without topologies, but other tests of its file keep theirs "
                "with the fixture `shared`. Use `shared` for this test too, or move it to another file."
            )
    sharing_files = {item.path for item in items if shares_daemon(item)}
    items.sort(key=lambda item: (item.path not in sharing_files, has_real_starts(item)))


def has_real_starts(item: pytest.Item) -> bool:
    path = item.nodeid.partition("::")[0]
    is_listed = any(fnmatchcase(path, f"tests/{pattern}") for pattern in FILES_WITH_REAL_STARTS)
    return IS_REAL_BY_REQUEST or is_listed


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Run the shared daemon only for the tests that use it, because two switches would collide."""
    had_real_starts = os.environ.pop(REAL_STARTS, None) is not None
    if has_real_starts(item):
        os.environ[REAL_STARTS] = "yes"
    if daemon := item.session.stash.get(DAEMON, None):
        if has_real_starts(item) and not had_real_starts:
            daemon.stop()
        if shares_daemon(item):
            daemon.start()
        else:
            daemon.stop()


@pytest.fixture(scope="session")
def shared_daemon(request: pytest.FixtureRequest) -> Iterator[SharedDaemon]:
    daemon = request.session.stash[DAEMON] = SharedDaemon(request.session)
    daemon.start()
    yield daemon
    daemon.stop()


@pytest.fixture
def stack(shared_daemon: SharedDaemon) -> Iterator[Stack]:
    """The shared daemon, without a topology. A test that ends the daemon must start it again."""
    with shared_daemon.borrowed() as borrowed:
        yield borrowed


@pytest.fixture(scope="module")
def shared(shared_daemon: SharedDaemon) -> Iterator[Stack]:
    """The shared daemon, whose topologies stay until the last test of the file has ended."""
    with shared_daemon.borrowed() as borrowed:
        yield borrowed


@pytest.fixture
def fresh_stack() -> Iterator[Stack]:
    """A new daemon for one test. A file selects it for all its tests with `stack = fresh_stack`."""
    with running() as new_stack:
        yield new_stack
