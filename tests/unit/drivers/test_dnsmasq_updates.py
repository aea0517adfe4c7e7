"""The DHCP driver updates only the instances that a change can affect, and the keeper follows updates."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from vswitchctl.drivers.dnsmasq.driver import ServiceDriver
from vswitchctl.drivers.dnsmasq.instance import Instance
from vswitchctl.drivers.dnsmasq.keeper import Keeper
from vswitchctl.drivers.processes.program_files import ProgramRecord
from vswitchctl.model.state.resources import Owner


def test_only_changed_services_are_updated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    driver, updated = ServiceDriver(tmp_path), list[str]()
    monkeypatch.setattr(ServiceDriver, "_keeper_runs", True)
    pids = {"web": 100, "db": 101}
    monkeypatch.setattr(Instance, "has_process", property(lambda instance: instance.namespace in pids))
    wakes = list[None]()
    monkeypatch.setattr(driver, "_wake_keeper", lambda: wakes.append(None))
    monkeypatch.setattr(driver, "_protect_and_update", lambda namespace, _: updated.append(namespace))

    def bring(moved: bool = False, **names: str) -> list[str]:
        services: Any = {
            key: SimpleNamespace(
                owner=Owner("t", key),
                names=text,
                settings="",
                resolvers=(),
                name_rules=None,
                advertisements="",
            )
            for key, text in names.items()
        }
        updated.clear()
        assert driver.bring(services, moved=moved) == {}
        return updated

    assert bring(web="a", db="a") == ["web", "db"]
    assert bring(web="a", db="b") == ["db"]
    assert len(wakes) == 1
    assert bring(web="a", db="b", moved=True) == ["web", "db"]
    driver.retire({"db"})
    assert len(wakes) == 3, "the keeper must delete the learned flows of a removed service"
    assert bring(web="a", db="b") == ["web"]
    del pids["db"]
    assert bring(web="b", db="b") == ["web", "db"]
    assert len(wakes) == 5
    pids["db"] = 102
    monkeypatch.setattr(ServiceDriver, "_keeper_runs", False)
    assert bring(web="a", db="b") == ["web", "db"]


def test_the_keeper_follows_an_update_until_every_instance_runs_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "dnsmasq"
    program.write_text("#!/bin/sh\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    instance = Instance(tmp_path / "services/web")
    instance.directory.mkdir(parents=True)
    record = ProgramRecord(instance.pidfile)
    record.write(str(program))
    is_usable = False
    monkeypatch.setattr(Instance, "has_process", True)
    monkeypatch.setattr(Instance, "can_restart", lambda _: is_usable)
    monkeypatch.setattr(Instance, "start", lambda _: record.write(str(program)))
    keeper = Keeper(tmp_path / "services")
    keeper._restart_updated_instances()
    program.write_text("#!/bin/sh\n# The next release.\n")
    keeper._restart_updated_instances()
    assert instance.find_replaced_file() == str(program)
    is_usable = True
    keeper._restart_updated_instances()
    assert not instance.find_replaced_file()
