"""What all tests have in common."""

import gc
import signal
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
lazy from playwright.sync_api import Browser

from vswitchctl.runtime.time_scale import TIME_SCALE, scaled
lazy from scripts.manual_site import build

pytest.register_assert_rewrite("tests.support")
pytest_plugins = [
    "tests.support.tiers",
    "tests.support.machine",
    "tests.support.datapaths",
    "tests.support.soak.markers",
    "tests.support.units",
    "tests.support.daemon.sharing",
    "tests.support.soak.options",
]

# A background job of a shell ignores Ctrl-C, and so would every program that a test starts: signal(7).
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# With the default of 700, the garbage collector takes a tenth of the time of the unit tests.
gc.set_threshold(50_000)

# How long a machine takes for an example says nothing about the code. Each run has the same examples, so that
# a test fails by a change alone; --hypothesis-profile=default takes others.
settings.register_profile(
    "vswitchctl", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("vswitchctl")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Scale the timeout of each test like all other time limits."""
    if TIME_SCALE != 1:
        for item in items:
            own = item.get_closest_marker("timeout")
            seconds = own.args[0] if own else float(config.getini("timeout"))
            item.add_marker(pytest.mark.timeout(scaled(seconds)), append=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        from tests.support.diagnostics import failure_sections

        report.sections[:0] = failure_sections()
    return report


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--soak", action="store_true", help="Run the long repetitions at their full length.")


@pytest.fixture
def short_tmp() -> Iterator[Path]:
    """A private directory with a path short enough for Unix sockets."""
    from tests.support.paths import short_directory  # An import above would precede the rewriting of asserts.

    with short_directory() as directory:
        yield directory


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """A Chromium for all tests of a file."""
    from tests.support.browser import chromium  # Only the tests of the web UI pay for importing Playwright.

    with chromium() as running_browser:
        yield running_browser


@pytest.fixture(scope="session")
def manual_site() -> Path:
    """The folder of the manual's site, which is built first if it is out of date."""
    build.install()
    return build.CHECKOUT / build.SITE
