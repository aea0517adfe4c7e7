"""The daemon as a service of systemd: its report that it is ready, and its unit."""

import os
import socket
import subprocess
from pathlib import Path

import pytest

from vswitchctl.daemon import readiness, service

UNIT = Path(service.__file__).parents[1] / "vswitchctl.service"


@pytest.mark.parametrize("abstract", [False, True])
def test_systemd_is_notified_when_the_daemon_is_ready(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, abstract: bool
) -> None:
    name = f"vswitchctl-test-{os.getpid()}"
    monkeypatch.setenv(readiness.NOTIFY_SOCKET_VARIABLE, f"@{name}" if abstract else str(tmp_path / "notify"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{name}" if abstract else str(tmp_path / "notify"))
        systemd.settimeout(5)
        readiness.report_ready()
        assert systemd.recv(100) == b"READY=1"


def test_without_systemd_there_is_no_service(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(service, "BOOTED", tmp_path / "none")
    found = service.Service()
    assert not found.installed and not found.running


def test_systemd_accepts_the_unit(tmp_path: Path) -> None:
    program = tmp_path / "vswitchctl"
    program.write_text("#!/bin/sh\n")
    program.chmod(0o755)
    lines = [line for line in UNIT.read_text().splitlines() if not line.startswith("Documentation")]
    unit = tmp_path / "vswitchctl.service"
    unit.write_text("\n".join(lines).replace("ExecStart=vswitchctl", f"ExecStart={program}"))
    # The system's manager needs /run/systemd, which a container may lack and only root can create.
    has_directory = Path("/run/systemd").is_dir() or os.access("/run", os.W_OK)
    command = ["systemd-analyze", "--system" if has_directory else "--user", "verify", unit]
    environment = os.environ | {"XDG_RUNTIME_DIR": str(tmp_path)}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
