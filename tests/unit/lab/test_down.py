"""A lab host that hangs does not keep the other hosts of the lab running."""

from pathlib import Path

import pytest

from vswitchctl.errors import UserError
from vswitchctl.lab.lab import UNDERLAY, Lab
from vswitchctl.lab.machine import Machine


def test_every_machine_is_stopped_although_the_hosts_hang(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lab = Lab("site")
    lab.directory = tmp_path
    for host in ("hv1", "hv2"):
        (tmp_path / "hosts" / host).mkdir(parents=True)
    tried = []

    def remove(machine: Machine) -> None:
        tried.append(machine.directory.name)
        if machine.directory.name != UNDERLAY:
            raise UserError("the processes do not exit")

    monkeypatch.setattr(Machine, "remove", remove)
    with pytest.raises(UserError, match="do not exit"):
        lab.down()
    assert sorted(tried[:-1]) == ["hv1", "hv2"]
    assert tried[-1] == UNDERLAY
    assert (tmp_path / "hosts").is_dir(), "the directory is needed to try again"
