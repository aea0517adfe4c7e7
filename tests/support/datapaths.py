"""A pytest plugin that chooses the datapath of Open vSwitch on which the tests run.

Topology files leave the choice to the daemon, which prefers the kernel datapath. A test therefore needs no
change to run on the other datapath. If the expected result differs, the test reads the fixture `datapath`.
"""

import os
from pathlib import Path

import pytest

MODULE = Path("/sys/module/openvswitch")
WITHOUT_KERNEL_DATAPATH = Path(__file__).parent / "daemon" / "without_kernel_datapath"

DATAPATH_TYPES = {"kernel": "system", "userspace": "netdev"}
"""The names of the datapaths in Open vSwitch."""


def has_kernel_datapath():
    """Return whether a switch that this run starts offers the kernel datapath."""
    return MODULE.exists() and str(WITHOUT_KERNEL_DATAPATH) not in os.environ["PATH"].split(os.pathsep)


def pytest_addoption(parser):
    parser.addoption(
        "--datapath",
        choices=DATAPATH_TYPES,
        default="kernel" if MODULE.exists() else "userspace",
        help="Run the tests on this datapath. Default: kernel if the module openvswitch is loaded.",
    )


def pytest_configure(config):
    if config.option.datapath == "kernel" and not MODULE.exists():
        raise pytest.UsageError(
            "The kernel module openvswitch is not loaded. "
            "Run `scripts/test --datapath kernel PATH`, which boots a kernel that has the module."
        )
    if config.option.datapath == "userspace" and MODULE.exists():
        os.environ["PATH"] = f"{WITHOUT_KERNEL_DATAPATH}{os.pathsep}{os.environ['PATH']}"


def pytest_report_header(config):
    return f"datapath: {config.option.datapath}"


def pytest_collection_modifyitems(config, items):
    if config.option.datapath == "kernel":
        config.hook.pytest_deselected(items=[item for item in items if needs_userspace(item)])
        items[:] = [item for item in items if not needs_userspace(item)]


def needs_userspace(item):
    return item.get_closest_marker("userspace_only") is not None


@pytest.fixture(scope="session")
def datapath(request):
    """The type of the datapath in this run: 'system' or 'netdev'."""
    return DATAPATH_TYPES[request.config.option.datapath]
