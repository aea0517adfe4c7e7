"""`down` asks before it cuts a running VM off, but never while the host shuts down."""

import fcntl
import os
import struct
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from vswitchctl.daemon import dependent_vms
from vswitchctl.errors import ConsentRequired
from vswitchctl.settings import Settings

TUNSETIFF = 0x400454CA
IFF_TAP = 0x2
PLUGGED = "vswitchctl:site/links/br0--web:52:54:00:aa:00:01"


def test_a_shutdown_needs_no_consent(stack: Stack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = Settings(run_dir=stack.run_dir, state_dir=stack.state_dir)
    state = tmp_path / "state"
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(f'#!/bin/sh\n[ "$1" = is-system-running ] && cat {state}\n')
    systemctl.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setattr(dependent_vms, "BOOTED", tmp_path)
    # Like QEMU, hold a TAP device open, which has the mark of a plugged NIC.
    with Path("/dev/net/tun").open("r+b", buffering=0) as tap:
        fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", b"vnet77", IFF_TAP))
        run("ip", "link", "set", "vnet77", "up", "alias", PLUGGED)
        state.write_text("running")
        with pytest.raises(ConsentRequired, match="vSwitch: web"):
            dependent_vms.refuse_cutting_vms(settings, ())
        state.write_text("stopping")
        dependent_vms.refuse_cutting_vms(settings, ())
