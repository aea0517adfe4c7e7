"""`apply` and the client cope with every kind of reply, and with none."""

import os
import re
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from io import BytesIO, TextIOWrapper
from pathlib import Path

import pytest
import yaml

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import topology
from vswitchctl.api_client.client import Client
from vswitchctl.api_client.transport import YamlFile
from vswitchctl.cli.apply import _show_progress
from vswitchctl.cli.common.output import console
from vswitchctl.cli.plan import print_plan, show_plan
from vswitchctl.errors import Forbidden, Unreachable
from vswitchctl.model.views.operations import OperationView
from vswitchctl.model.views.plan import FlowCount, PlanView
from vswitchctl.model.views.warnings import WarningView


def test_a_file_is_applied_whose_name_is_no_utf_8(cli: CommandLine) -> None:
    name = os.fsdecode(b"caf\xe9.yaml")
    (cli.directory / cli.write_topology()).rename(cli.directory / name)
    assert (cli.run("plan", name).code, cli.run("apply", "--yes", name).code) == (2, 0)


def test_a_terminal_shows_how_far_other_hosts_are(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")  # as a terminal has them
    host = {"host": "hv2", "state": "running", "reason": ""}
    operation = {"id": "1", "topology": "web", "kind": "apply", "generation": 1, "state": "running"}
    seen = OperationView.model_validate({**operation, "step": "", "done": 0, "total": 0, "hosts": [host]})
    assert _show_progress(iter([seen]), seen) is seen


@pytest.mark.parametrize("warning", ["a text", "a\ttab", "wide 漢字", "bell \a"])
def test_a_plan_without_changes_is_the_same_text_without_rich(
    warning: str, capsys: pytest.CaptureFixture[str]
) -> None:
    view = PlanView(
        topology="web",
        generation=1,
        changes=(),
        flows=(FlowCount(bridge="br0", add=2, remove=1), FlowCount(host="hv1", bridge="br1", change=3)),
        warning_details=(WarningView(code="example", message=warning),),
        foreign=("port br0:eth9",),
        addresses={"web1:eth0": ("10.0.0.1/24", "fd00::1/64")},
    )
    show_plan(view)
    short = capsys.readouterr().out
    print_plan(console(), view)
    assert short == capsys.readouterr().out
    assert "flows on br0: +2 ~0 -1" in short


def test_a_log_has_the_plan_before_what_follows(monkeypatch: pytest.MonkeyPatch) -> None:
    written = BytesIO()
    monkeypatch.setattr(sys, "stdout", TextIOWrapper(written, encoding="utf-8"))
    show_plan(PlanView(topology="web", generation=1, changes=()))
    assert b"0 to add" in written.getvalue()


def test_an_unknown_setting_without_a_value_is_refused_by_an_apply_too(cli: CommandLine) -> None:
    cli.variables["VSWITCHCTL_CONFIG"] = cli.write("vswitchctl.conf", "peer_lisen =\n")
    for command in ("plan", "apply"):
        result = cli.run(command, cli.write_topology())
        assert (result.code, "there is no setting 'peer_lisen'" in result.err) == (1, True)


@pytest.mark.parametrize("names_a_vm", [False, True])
def test_a_complete_apply_imports_no_large_library(cli: CommandLine, names_a_vm: bool) -> None:
    document = topology()
    if names_a_vm:  # The plan shows the short name of a stored VM, for which the command asks the daemon.
        nic = {"network": "lan", "ip": "10.1.0.8/24"}
        interfaces = {"52:54:00:aa:00:01": nic}
        document["nodes"]["vm1"] = {"kind": "vm", "domain": "vm1", "bridge": "br-a", "interfaces": interfaces}
        assert cli.run("apply", "--yes", cli.write("pair.yaml", yaml.safe_dump(document))).code == 0
        nic["ip"] = "10.1.0.9/24"
    environment = {"VSWITCHCTL_TIME_SCALE": "3", **cli.environment()}
    command = [
        sys.executable,
        "-X",
        "importtime",
        "-m",
        "vswitchctl.cli.main",
        "apply",
        "--yes",
        cli.write("pair.yaml", yaml.safe_dump(document)),
    ]
    result = subprocess.run(
        command, cwd=cli.directory, env=environment, capture_output=True, text=True, check=True
    )
    assert "in sync" in result.stdout
    assert bool(re.search(r" vm1(?!:52)\b", result.stdout)) == names_a_vm
    imported = set(result.stderr.split())
    assert {"http.client", "httpx", "networkx", "yaml"} & imported == {"http.client"}
    assert "vswitchctl.model.document.topology" not in imported


@pytest.fixture
def answer(tmp_path: Path) -> Iterator[list[bytes]]:
    """A daemon that gives these answers."""
    answers: list[bytes] = []
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(tmp_path / "s"))
        listening.listen()

        def serve() -> None:
            while True:
                try:
                    peer, _ = listening.accept()
                except OSError:
                    return
                with peer:
                    peer.recv(1 << 16)
                    peer.sendall(answers.pop(0))

        thread = threading.Thread(target=serve)
        thread.start()
        yield answers
        listening.shutdown(socket.SHUT_RDWR)
        thread.join()


FILE = YamlFile("web.yaml", b"name: web")


def test_older_replies_get_defaults_and_only_rate_limits_are_retried(
    tmp_path: Path, answer: list[bytes]
) -> None:
    client = Client(tmp_path / "s")
    older = b'{"topology": "web", "generation": 1, "changes": []}'
    answer.append(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(older), older))
    assert client.plan(FILE).findings == ()
    answer.append(b"HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n")
    answer.append(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(older), older))
    assert client.plan(FILE).topology == "web"
    answer.append(b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{}")
    with pytest.raises(Unreachable):
        client.plan(FILE)
    (tmp_path / "s").unlink()
    with pytest.raises(Unreachable, match="cannot connect"):
        client.plan(FILE)


@pytest.mark.parametrize("said", [b"", b"220 mail at your service\r\n", b"HTTP/1.1 200 OK\r\nServer: x"])
def test_what_is_no_answer_is_an_error(tmp_path: Path, answer: list[bytes], said: bytes) -> None:
    answer.append(said)
    with pytest.raises(Unreachable, match="closed the connection before the reply was complete"):
        Client(tmp_path / "s").topologies()


def test_a_daemon_that_is_gone_after_an_apply_began_is_named(tmp_path: Path) -> None:
    socket = tmp_path / "s"
    with pytest.raises(Unreachable, match=r"cannot connect to the daemon at .*: sudo vswitchctl up"):
        next(Client(socket).events("1", 5.0))


def test_an_answer_that_comes_before_the_file_was_read_is_heard(tmp_path: Path, answer: list[bytes]) -> None:
    client = Client(tmp_path / "s")
    problem = b'{"type": "urn:vswitchctl:forbidden", "title": "no", "status": 403, "detail": "too much"}'
    answer.append(b"HTTP/1.1 403 Forbidden\r\nContent-Length: %d\r\n\r\n%s" % (len(problem), problem))
    with pytest.raises(Forbidden, match="too much"):
        client.plan(YamlFile("web.yaml", b"#" * 5_000_000))
