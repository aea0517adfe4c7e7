"""Hosts for the acceptance tests, and their logs in the report of a failed test."""

from collections.abc import Generator, Iterator

import pytest

from tests.support.installed.diagnostics import describe_host
from tests.support.installed.hosts import Hosts


@pytest.fixture
def hosts() -> Iterator[Hosts]:
    with Hosts() as hosts:
        yield hosts


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add each host's journal and thread stacks to the report while the hosts are still running."""
    report = yield
    if report.failed and report.when == "call":
        for host in getattr(item, "funcargs", {}).get("hosts", ()):
            report.sections += describe_host(host)
    return report
