"""Where Open vSwitch is, and which service starts it."""

import socket
from pathlib import Path

import pytest

from vswitchctl.drivers.ovsdb import ovs_locations as ovs_place
from vswitchctl.drivers.ovsdb.ovs_locations import OvsLocator, start_remedy
from vswitchctl.settings import Settings


@pytest.mark.parametrize("unit", ["openvswitch-switch", "openvswitch"])
def test_the_remedy_names_the_service_that_is_there(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, unit: str
) -> None:
    monkeypatch.setattr(ovs_place, "UNIT_DIRECTORIES", (str(tmp_path),))
    assert "systemctl" not in start_remedy("unix:/run/vswitchctl/ovs/db.sock")
    (tmp_path / f"{unit}.service").touch()
    assert start_remedy("unix:/run/openvswitch/db.sock") == f"start Open vSwitch: sudo systemctl start {unit}"
    said = start_remedy("unix:/run/vswitchctl/ovs/db.sock")
    assert said == (
        "start Open vSwitch: sudo vswitchctl up, or start the system's Open vSwitch service: sudo "
        f"systemctl start {unit}"
    )


def test_the_daemon_s_unit_starts_after_either_service() -> None:
    text = (Path(ovs_place.__file__).parents[2] / "vswitchctl.service").read_text()
    for key in ("Wants=", "After="):
        values = [line.removeprefix(key) for line in text.splitlines() if line.startswith(key)]
        assert set(ovs_place.UNITS) <= set(" ".join(values).split())


def listening(path: Path) -> socket.socket:
    path.parent.mkdir(exist_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(path))
    listener.listen()
    return listener


def test_the_first_open_vswitch_that_answers_is_kept(short_tmp: Path) -> None:
    system = short_tmp / "system"
    place = OvsLocator(Settings(run_dir=short_tmp, system_ovs_rundir=system))
    private = short_tmp / "ovs"
    assert place.rundir() == private
    with listening(system / "db.sock"):
        assert (place.remote(), place.rundir()) == (f"unix:{system}/db.sock", system)
    with listening(private / "db.sock"):
        assert place.rundir() == system, "another one does not take over"


def test_a_remote_that_is_set_is_never_looked_for(short_tmp: Path) -> None:
    place = OvsLocator(Settings(run_dir=short_tmp, ovs_remote="unix:/srv/ovs/db.sock"))
    with listening(short_tmp / "ovs" / "db.sock"):
        assert place.remote() == "unix:/srv/ovs/db.sock"
