"""A client can wait longer than the API allows for one write, as it does under a large time scale."""

import os
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import Served, document
from vswitchctl.api_client import client as client_module
from vswitchctl.api_client.client import Client
from vswitchctl.errors import ApplyError
from vswitchctl.model.views.api_requests import MAX_WRITE_WAIT
from vswitchctl.model.views.operations import OperationState, OperationView
from vswitchctl.model.views.topology import TopologyDocument

DOCUMENT = TopologyDocument.model_validate(document())


def test_the_scaled_timeout_of_lab_up_is_accepted(api: Served) -> None:
    argv = [sys.executable, "-c", "from vswitchctl.cli.lab import TIMEOUT; print(TIMEOUT)"]
    timeout = float(subprocess.check_output(argv, env={**os.environ, "VSWITCHCTL_TIME_SCALE": "30"}))
    assert timeout > MAX_WRITE_WAIT
    with Client(api.socket) as client:
        assert client.apply(DOCUMENT, wait=timeout).state is OperationState.DONE


@pytest.mark.parametrize("options", [(), ("--json",)], ids=["text", "json"])
def test_apply_accepts_a_timeout_of_two_hours(cli: CommandLine, options: tuple[str, ...]) -> None:
    result = cli.run("apply", "--yes", "--timeout", "7200", *options, cli.write_topology())
    assert result.code == 0, result.err


@pytest.mark.parametrize("fails", [False, True])
def test_the_wait_continues_after_the_limit(
    api: Served, monkeypatch: pytest.MonkeyPatch, fails: bool
) -> None:
    class ReleasingClient(Client):
        def events(self, *arguments: Any) -> Iterator[OperationView]:
            api.service.gate.set()
            return super().events(*arguments)

    monkeypatch.setattr(client_module, "MAX_WRITE_WAIT", 0.01)
    api.service.gate.clear()
    with ReleasingClient(api.socket) as client:
        if fails:
            api.service.failing["nodes/web1"] = "the kernel refused: EBUSY"
            with pytest.raises(ApplyError, match="EBUSY"):
                client.apply(DOCUMENT, wait=7200)
        else:
            assert client.apply(DOCUMENT, wait=7200).state is OperationState.DONE
