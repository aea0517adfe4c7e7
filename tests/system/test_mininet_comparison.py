"""A script gives the same network and changes the same files under Mininet and through the import."""

from pathlib import Path
from random import Random

import pytest

from tests.support.daemon.stack import Stack
from tests.support.mininet_labs.comparison import through_import, under_mininet
from tests.support.mininet_labs.random_scripts import FILE_WORK, HOSTS, random_script, write_script


@pytest.mark.parametrize("seed", range(8))
def test_a_random_script_agrees_with_mininet(stack: Stack, tmp_path: Path, datapath: str, seed: int) -> None:
    script = random_script(seed)
    print(script)
    real = under_mininet(stack, tmp_path / "mininet", script, datapath)
    imported = through_import(stack, tmp_path / "import", script, HOSTS)
    print(real.output, imported.output)
    assert imported.network == real.network
    if seed % 2:
        assert imported.changed_files.keys() <= real.changed_files.keys()
        assert "are comments in" in imported.output
    else:
        assert imported.changed_files == real.changed_files
    line = script.splitlines().index("net.pingAll()") + 1
    assert f"ends before ../lab.py:{line}," in imported.output


def test_every_way_to_run_a_command_changes_the_same_files(
    stack: Stack, tmp_path: Path, datapath: str
) -> None:
    # The job keeps the output open, so the test times out unless the end of the script stops it.
    script = write_script(Random(0), [*FILE_WORK, 'H.cmd("sleep 6000 &")', "net.pingAll()"])
    real = under_mininet(stack, tmp_path / "mininet", script, datapath)
    imported = through_import(stack, tmp_path / "import", script, HOSTS)
    assert len(real.changed_files) > 10
    assert imported.changed_files == real.changed_files, imported.output
