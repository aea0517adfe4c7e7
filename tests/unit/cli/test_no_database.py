"""Commands about the database where this host has none: its daemon may use that of other hosts."""

from collections.abc import Callable
from pathlib import Path

import pytest

from vswitchctl.cluster.backups.backup import DatabaseMaintenance
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.errors import Unreachable
from vswitchctl.intent.copies.restore import Restore
from vswitchctl.settings import Settings

COMMANDS: dict[str, Callable[[Settings], object]] = {
    "status": lambda settings: Cluster(settings).status(),
    "backup": lambda settings: DatabaseMaintenance(settings).backup(settings.state_dir / "copy.db"),
    "restore": lambda settings: Restore(settings, settings.state_dir / "copy.db"),
    "compact": lambda settings: DatabaseMaintenance(settings).compact(),
    "upgrade": lambda settings: DatabaseMaintenance(settings).upgrade(),
}


@pytest.mark.parametrize("command", COMMANDS)
def test_a_shell_without_the_daemon_s_settings_is_not_sent_to_an_empty_database(
    command: str, tmp_path: Path
) -> None:
    settings = Settings(run_dir=tmp_path / "run", state_dir=tmp_path / "state")
    with pytest.raises(
        Unreachable, match="this host has no intent database: the host is not a member of a cluster"
    ) as caught:
        COMMANDS[command](settings)
    way, _, other = caught.value.remedy.rpartition(". ")
    assert "VSWITCHCTL_INTENT_REMOTE=ssl:ADDRESS:6641" in way and "up" not in way
    assert other.startswith("If this is the only host, run 'vswitchctl up' to create an empty database")
