"""The daily backup of a real database: which files stay, and what `doctor` says about a failure."""

import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.commands import run
from tests.support.database import cluster_hosts
from tests.support.database.clients import SECONDS, Client
from tests.support.samples.host_facts import healthy
from vswitchctl.cluster.backups import record as backup_record
from vswitchctl.cluster.backups.daily import take_daily_backup
from vswitchctl.cluster.backups.record import backup_fact, expect_backups
from vswitchctl.diagnostics.doctor import backups
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.intent.copies.restore import Restore
from vswitchctl.settings import Settings
from vswitchctl.topology.load import load_text

HOUR = 3600


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[cluster_hosts.Host]:
    monkeypatch.setattr(backup_record, "TIMER_FILE", tmp_path / "timer")
    monkeypatch.setattr(backup_record, "MASK_FILE", tmp_path / "mask")
    (tmp_path / "timer").touch()
    with cluster_hosts.hosts(1) as (server,):
        server.embedded.up_intent()
        (server.settings.state_dir / "backups").mkdir()
        yield server


def apply(host: cluster_hosts.Host) -> None:
    with closing(Client(host.remote, host=host.settings.host, timeout=SECONDS)) as client:
        client.write(load_text("name: site\nnodes: {br1: {kind: bridge}}", "yaml").require(), {})


def files(host: cluster_hosts.Host) -> list[str]:
    return sorted(file.name for file in (host.settings.state_dir / "backups").iterdir())


def plant(host: cluster_hosts.Host, *names: str) -> None:
    for name in names:
        (host.settings.state_dir / "backups" / name).touch()


def level(settings: Settings, hours_later: float = 0) -> str:
    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + hours_later * HOUR)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(backup_record, "time", clock)
        facts = replace(healthy(), backup=backup_fact(settings))
    return " ".join(fault.as_finding().level for fault in backups.find_faults(facts))


@pytest.mark.ci
def test_old_days_go_but_a_busy_day_or_a_wrong_clock_pushes_out_no_more(host: cluster_hosts.Host) -> None:
    from_the_future = [f"{day:06}-209901{day:02}-000000.db" for day in range(1, 21)]
    plant(host, *from_the_future, "mine.db", ".000021-20990121-000000.db.77")
    apply(host)
    first, _, _, last = [take_daily_backup(host.settings).file for _ in range(4)]
    assert files(host) == [*from_the_future[-13:], first.name, last.name, "mine.db"]
    assert last.stat().st_mode & 0o777 == 0o600
    assert Restore(host.settings, last).preview().topologies == ["site"]


def test_an_empty_database_leaves_the_backups_alone(host: cluster_hosts.Host) -> None:
    names = [f"{day:06}-202001{day:02}-000000.db" for day in range(1, 21)]
    plant(host, *names)
    assert take_daily_backup(host.settings).file is None
    assert files(host) == names and level(host.settings) == "ok"


def test_a_host_that_is_no_member_has_nothing_to_do(tmp_path: Path) -> None:
    settings = Settings(state_dir=tmp_path, run_dir=tmp_path)
    settings.database_servers_file.write_text("ssl:192.0.2.1:6641")
    assert take_daily_backup(settings).file is None
    assert level(settings) == "ok"


def test_a_full_disk_is_reported_and_costs_no_backup(host: cluster_hosts.Host) -> None:
    apply(host)
    directory = str(host.settings.state_dir / "backups")
    run("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", directory)
    try:
        plant(host, "000001-20200101-000000.db")
        with pytest.raises(UserError, match="free space"):
            take_daily_backup(host.settings)
        assert files(host) == ["000001-20200101-000000.db"]
    finally:
        run("umount", directory)
    assert (level(host.settings), level(host.settings, 2)) == ("warning", "error")
    take_daily_backup(host.settings)
    assert level(host.settings, 2) == "ok"


def test_a_backup_that_does_not_happen_becomes_an_error(
    host: cluster_hosts.Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = host.settings
    assert level(settings, 100) == ""
    expect_backups(settings)
    assert (level(settings), level(settings, 2)) == ("ok", "error")
    take_daily_backup(settings)
    assert (level(settings, 24.5), level(settings, 25.5)) == ("ok", "error")
    host.embedded.down()
    with pytest.raises(Unreachable):
        take_daily_backup(settings)
    expect_backups(settings)  # A restart of the daemon hides nothing.
    assert (level(settings, 24.5), level(settings, 25.5)) == ("warning", "error")

    (tmp_path / "mask").symlink_to("/dev/null")
    assert level(settings, 100) == ""
    (tmp_path / "mask").unlink()

    (tmp_path / "boot").write_text("the next boot")
    monkeypatch.setattr(backup_record, "BOOT_ID_FILE", tmp_path / "boot")
    expect_backups(settings)
    assert level(settings) == "ok"
