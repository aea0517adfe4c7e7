"""A pytest plugin that leaves out the long repetitions, unless the run has the option `--soak`."""

import pytest


def pytest_configure(config):
    for marker in (
        "soak: the test repeats another with more examples or at greater length, and runs only with --soak",
        "soak_on_kernel: the test always runs on the userspace datapath, but needs --soak on the kernel's",
    ):
        config.addinivalue_line("markers", marker)


def for_soak(values):
    """Return the values as parameters of a test that run only with --soak."""
    return [pytest.param(value, marks=pytest.mark.soak) for value in values]


def once_on_kernel(values):
    """Return the values as parameters of a test. On the kernel datapath, all but the first need --soak."""
    first, *others = values
    return [first, *(pytest.param(value, marks=pytest.mark.soak_on_kernel) for value in others)]


def is_left_out(item, datapath):
    if item.config.getoption("soak", default=False):
        return False
    markers = {marker.name for marker in item.iter_markers()}
    return "soak" in markers or ("soak_on_kernel" in markers and datapath != "userspace")


def pytest_collection_modifyitems(config, items):
    datapath = config.option.datapath
    config.hook.pytest_deselected(items=[item for item in items if is_left_out(item, datapath)])
    items[:] = [item for item in items if not is_left_out(item, datapath)]
