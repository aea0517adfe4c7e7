"""A slow step shows one line on a terminal, and leaves nothing behind."""

import io
import json
import os
import pty
import select
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.api.served_api import Served
from tests.support.waiting import until
from vswitchctl.cli.common import progress as module
from vswitchctl.cli.common.output import progress


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "DELAY", 0.0)
    monkeypatch.setattr(module, "INTERVAL", 0.01)


def screen(text: str) -> str:
    """Return what a terminal shows after some output without a line break."""
    line = ""
    for part in text.split("\r"):
        line = part + line[len(part) :]
    return line.rstrip()


def test_the_outermost_step_shows_its_latest_count_and_clears_the_line(monkeypatch) -> None:
    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    with progress("a text that is longer than the next") as step, progress("inner"):
        until(lambda: screen(terminal.getvalue()).startswith("a text"), "the first text")
        step.text = "3 of 9"
        until(lambda: screen(terminal.getvalue()).startswith("3 of 9 ("), "the count")
        assert screen(terminal.getvalue()).endswith(" s)")
    assert screen(terminal.getvalue()) == "" and "inner" not in terminal.getvalue()


@pytest.mark.parametrize(("stream", "delay"), [(io.StringIO, 0.0), (Terminal, 1e9)])
def test_a_pipe_and_a_quick_command_get_nothing(monkeypatch, stream, delay) -> None:
    monkeypatch.setattr(module, "DELAY", delay)
    monkeypatch.setattr(sys, "stderr", written := stream())
    with progress("working"):
        time.sleep(10 * module.INTERVAL)
    assert written.getvalue() == ""


def test_a_command_that_waits_for_the_daemon_says_so_on_a_real_terminal(api: Served, monkeypatch) -> None:
    terminal, device = pty.openpty()
    shown = bytearray()

    def slow_flows(_query):
        while b"waiting for the daemon (" not in shown and select.select([terminal], [], [], 30)[0]:
            shown.extend(os.read(terminal, 1000))
        return iter(())

    monkeypatch.setattr(api.service.flows, "flows", slow_flows)
    command = [Path(sys.executable).with_name("vswitchctl"), "--socket", api.socket, "flows", "--json"]
    try:
        assert json.loads(subprocess.check_output(command, stderr=device, timeout=60)) == []
        shown.extend(os.read(terminal, 100_000))
    finally:
        os.close(terminal)
        os.close(device)
    assert b"waiting for the daemon (" in shown and screen(shown.decode()) == ""
