"""How the daemon's process ends when its reconcile loop does."""

import os
from types import SimpleNamespace

import pytest

from vswitchctl.daemon.main import _run_reconcile_loop


def crashing(stopping: bool) -> SimpleNamespace:
    def run() -> None:
        raise RuntimeError("cannot schedule new futures after interpreter shutdown")

    return SimpleNamespace(run=run, stopping=stopping)


@pytest.mark.parametrize(("stopping", "codes"), [(False, [70]), (True, [])])
def test_a_crash_ends_the_process_unless_it_ends_anyway(
    monkeypatch: pytest.MonkeyPatch, stopping: bool, codes: list[int]
) -> None:
    ended: list[int] = []
    monkeypatch.setattr(os, "_exit", ended.append)
    _run_reconcile_loop(crashing(stopping))
    assert ended == codes
