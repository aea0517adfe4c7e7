"""The tests run on the datapath that was chosen, and cannot touch the machine's own vswitchctl."""

import pytest

from tests.support.commands import run
from tests.support.paths import ROOT

pytestmark = pytest.mark.ci

ISOLATED = str(ROOT / "scripts/isolated")


@pytest.mark.both_datapaths
def test_the_bridges_use_the_chosen_datapath(web, datapath):
    assert web.vsctl("get", "bridge", "br-web", "datapath_type") == datapath


@pytest.mark.parametrize("directory", ["/etc/vswitchctl", "/run/vswitchctl", "/var/lib/vswitchctl"])
def test_an_isolated_command_neither_sees_nor_changes_the_files_of_the_machine(directory):
    # A mount namespace with its own directory plays the machine, so that a failure harms nothing.
    script = f"""
        mkdir -p {directory} && mount -t tmpfs tmpfs {directory} && echo machine >{directory}/file
        "$0" sh -c 'ls -A {directory}; echo trial >{directory}/file'
        cat {directory}/file
    """
    assert run("unshare", "--mount", "sh", "-ec", script, ISOLATED) == "machine\n"
