"""What the driver keeps of flows that it has sent."""

from contextlib import closing, nullcontext
from pathlib import Path

import pytest

from vswitchctl.drivers.openflow import OpenFlowDriver, driver


def test_flows_are_kept_until_they_are_read_back_however_that_is_done(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Those of a small bridge are read by their cookies; the bridge may then be removed."""
    monkeypatch.setattr(driver, "program", lambda *_: [])
    monkeypatch.setattr(driver, "flows_of", lambda *_: ())
    with closing(OpenFlowDriver(tmp_path)) as switch:
        monkeypatch.setattr(switch, "_channel", lambda _: nullcontext())
        switch.apply("br0", {b"key": b"value"}, (), blank=True)
        assert switch._sent
        assert switch.read_of("br0", [1]).owned == {}
        assert not switch._sent
