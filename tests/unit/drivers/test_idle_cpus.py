"""The netlink driver waits for idle CPUs, but only until its deadline."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from vswitchctl.drivers.netlink import idle_cpus


@pytest.mark.parametrize(
    ("cpus", "runnable", "expected_polls"),
    [(2, [3, 2, 1, 1], 3), (1, [1, 1], 1), (16, [9, 8, 1], 2), (2, [4] * 9, 5), (2, [], 1)],
    ids=["two CPUs", "one CPU", "many CPUs", "always busy", "no load file"],
)
def test_the_wait_ends_when_half_of_the_cpus_are_idle(cpus, runnable, expected_polls, tmp_path, monkeypatch):
    load_file, polls = tmp_path / "loadavg", []

    def sleep(seconds):
        if runnable:
            load_file.write_text(f"0.10 0.31 0.11 {runnable[len(polls)]}/147 17297\n")
        polls.append(seconds)

    monkeypatch.setattr(idle_cpus, "LOAD_FILE", load_file)
    monkeypatch.setattr(idle_cpus, "os", SimpleNamespace(cpu_count=lambda: cpus))
    monkeypatch.setattr(idle_cpus, "time", SimpleNamespace(sleep=sleep, monotonic=lambda: len(polls)))
    idle_cpus.wait_for_idle_cpus(deadline=5)
    assert len(polls) == expected_polls
