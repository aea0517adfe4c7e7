"""The connections to Open vSwitch that are opened before the rest of the daemon."""

import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from vswitchctl.daemon.switch import Switch
from vswitchctl.settings import Settings


def test_a_database_that_answers_while_the_daemon_ends_opens_no_session(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As it may where the start fails: the process would wait for that session."""
    switch = Switch(Settings(run_dir=tmp_path, state_dir=tmp_path, ovs_remote=f"unix:{tmp_path}/db.sock"))
    switch.ovs.close()
    seen = SimpleNamespace(owned=SimpleNamespace(bridges={"br0": None}))
    late = SimpleNamespace(connected=True, read=lambda: seen, close=switch._database_changed)
    monkeypatch.setattr(switch, "ovs", late)
    switch.close()
    assert not [one.name for one in threading.enumerate() if one.name.startswith(("openflow-", "read-ahead"))]
