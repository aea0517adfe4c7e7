"""Completion as bash asks for it: the printed script, run by a real bash, over a daemon or without one."""

import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import DEADLINE, Served, document, served_api
from tests.support.api.served_tls import served_tls
from tests.support.samples.migration_views import CAME
from vswitchctl.cli.completion import BASH

ASK = """
source "$1"
COMP_LINE="$2" COMP_POINT=${#2}
eval "read -ra COMP_WORDS <<< \\"\\$2\\""
COMP_CWORD=$(( ${#COMP_WORDS[@]} - 1 ))
_vswitchctl_completion vswitchctl
(( ${#COMPREPLY[@]} == 0 )) || printf '%s\\n' "${COMPREPLY[@]}"
complete -p vswitchctl >&2
"""


MODULES_FIRST = """
import sys, threading

class Loader:
    def find_spec(name, path, target=None):
        ours = name.startswith(("vswitchctl", "httpx", "httpcore"))
        if ours and threading.current_thread() is not threading.main_thread():
            raise ImportError(f"{name} is loaded in the daemon's time")

sys.meta_path.insert(0, Loader)
from vswitchctl.cli.main import main
main()
"""


@pytest.fixture(scope="module")
def api() -> Iterator[Served]:
    with served_api() as served:
        for name in ("pair", "other"):
            body = document(name=name, bridges=("br-a", f"br-{name}"))
            body["topology"]["acls"] = {"web": [{"direction": "in", "action": "allow"}]}
            body["topology"]["groups"] = {"clients": {"members": ["web1:eth0"]}}
            assert served.http.put(f"/topologies/{name}", json=body, params={"wait": DEADLINE}).is_success
        served.service.migration_views = (CAME,)
        yield served


@pytest.fixture
def cli(api: Served, tmp_path: Path) -> CommandLine:
    command = tmp_path / "bin" / "vswitchctl"
    command.parent.mkdir()
    command.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m vswitchctl.cli.main "$@"\n')
    command.chmod(0o755)
    return CommandLine(api.socket, tmp_path)


def completed(cli: CommandLine, line: str) -> list[str]:
    """What bash offers for a line, with the cursor at its end."""
    script = cli.directory / "completion.bash"
    script.write_text(BASH)
    environment = cli.environment()
    environment["PATH"] = f"{cli.directory / 'bin'}:{environment['PATH']}"
    done = subprocess.run(
        ["bash", "--norc", "-euo", "pipefail", "-c", ASK, "bash", str(script), line],
        env=environment,
        capture_output=True,
        text=True,
        timeout=DEADLINE,
        check=True,
    )
    assert done.stderr == "complete -o default -F _vswitchctl_completion vswitchctl\n"
    return done.stdout.split()


@pytest.mark.ci  # It is too slow for the quick tier.
@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("vswitchctl tra", ["trace"]),
        ("vswitchctl conns --pr", ["--protocol"]),
        ("vswitchctl destroy ", ["other", "pair"]),
        ("vswitchctl show topology pa", ["pair"]),
        ("vswitchctl show netw", ["networks"]),
        ("vswitchctl show node we", ["web1", "web2"]),
        ("vswitchctl trace web1:eth0 web", ["web1:eth0", "web2:eth0"]),
        ("vswitchctl trace web1:", ["eth0"]),
        ("vswitchctl conns web2:e", ["eth0"]),
        ("vswitchctl flows br-", ["br-a", "br-other", "br-pair"]),
        ("vswitchctl flows br-a --table acl_", ["acl_set_from", "acl_from", "acl_set_to", "acl_to"]),
        ("vswitchctl flows --table classify,acl_t", ["classify,acl_to"]),
        ("vswitchctl macs --tenant ", ["red"]),
        ("vswitchctl macs --network l", ["lan"]),
        ("vswitchctl acls ", ["web"]),
        ("vswitchctl migrations 5", ["5b7d4c21"]),
        ("vswitchctl acl show pair w", ["web"]),
        ("vswitchctl group show pair ", ["clients", "web"]),
        ("vswitchctl completion ", ["bash", "zsh", "fish"]),
    ],
)
def test_bash_offers_what_there_is(cli: CommandLine, line: str, offered: list[str]) -> None:
    assert completed(cli, line) == offered


def test_the_script_is_printed(cli: CommandLine) -> None:
    assert cli.run("completion", "bash").out == BASH


def test_the_daemon_of_another_socket_is_asked(cli: CommandLine, api: Served) -> None:
    elsewhere = CommandLine(cli.directory / "none.sock", cli.directory)
    assert completed(elsewhere, f"vswitchctl --socket {api.socket} destroy p") == ["pair"]


def test_a_daemon_on_another_machine_is_asked_with_its_token(tmp_path: Path, cli: CommandLine) -> None:
    with served_tls() as far:
        with far.root() as http:
            assert http.put("/topologies/far", json=document(name="far")).is_success
        token = tmp_path / "token"
        token.touch(0o600)
        token.write_text(far.secret())
        known = {"URL": far.url, "TOKEN_FILE": str(token), "CA_FILE": str(far.ca)}
        by_environment = {f"VSWITCHCTL_{name}": value for name, value in known.items()}
        elsewhere = CommandLine(tmp_path / "none.sock", tmp_path, by_environment)
        assert completed(elsewhere, "vswitchctl destroy ") == ["far"]
        assert completed(elsewhere, f"vswitchctl --socket {cli.socket} destroy p") == ["pair"]


@pytest.mark.ci  # It is too slow for the quick tier.
def test_a_daemon_that_is_silent_is_not_waited_for(cli: CommandLine) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(DEADLINE)
        variables = {"VSWITCHCTL_URL": f"https://127.0.0.1:{silent.getsockname()[1]}"}
        token = cli.directory / "token"
        token.touch(0o600)
        token.write_text("t")
        variables["VSWITCHCTL_TOKEN_FILE"] = str(token)
        assert completed(CommandLine(cli.socket, cli.directory, variables), "vswitchctl destroy ") == []
        assert silent.accept()


def test_loading_modules_takes_nothing_of_the_daemon_s_time(cli: CommandLine) -> None:
    """On a busy machine it can take longer than the daemon may."""
    program = cli.directory / "program.py"
    program.write_text(MODULES_FIRST)
    (cli.directory / "bin/vswitchctl").write_text(f'#!/bin/sh\nexec "{sys.executable}" "{program}" "$@"\n')
    assert completed(cli, "vswitchctl destroy ") == ["other", "pair"]


def test_without_a_daemon_nothing_is_offered_and_nothing_said(cli: CommandLine) -> None:
    alone = CommandLine(cli.directory / "none.sock", cli.directory)
    assert completed(alone, "vswitchctl destroy ") == []
    assert completed(alone, "vswitchctl destr") == ["destroy"]


@pytest.mark.parametrize(("shell", "word"), [("zsh", "compdef"), ("fish", "complete --command vswitchctl")])
def test_scripts_of_other_shells_are_typer_s(cli: CommandLine, shell: str, word: str) -> None:
    result = cli.run("completion", shell)
    assert (result.code, result.err) == (0, "")
    assert word in result.out and "_VSWITCHCTL_COMPLETE" in result.out
