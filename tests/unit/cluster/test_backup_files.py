"""Which files a daily backup may delete, and what a purge says about the backups."""

from pathlib import Path

from vswitchctl.cluster.backups import daily as daily_backup
from vswitchctl.daemon import launch
from vswitchctl.settings import Settings

BACKUP = "000021-20270121-000000.db"


def test_only_the_drafts_of_daily_backups_are_deleted(tmp_path: Path) -> None:
    kept = {BACKUP, ".mine.db.77", f".{BACKUP}.sha256"}
    for name in (*kept, f".{BACKUP}.77"):
        (tmp_path / name).touch()
    daily_backup._delete_drafts(tmp_path)
    assert {file.name for file in tmp_path.iterdir()} == kept


def test_a_purge_names_the_backups_that_remain(tmp_path: Path) -> None:
    settings = Settings(state_dir=tmp_path, run_dir=tmp_path)
    lines: list[str] = []
    launch._report_purged(settings, lines.append)
    assert "backups" not in lines[-1]
    (tmp_path / "backups").mkdir()
    (tmp_path / "backups" / BACKUP).touch()
    launch._report_purged(settings, lines.append)
    assert f"Kept the backups of the database in {tmp_path}/backups." in lines[-1]
