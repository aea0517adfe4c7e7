"""What the documents say about other machines, as typed, with a real daemon behind it."""

import json
import os
import re
import socket
import subprocess
import sys
from pathlib import Path

from tests.support import documents
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack, machine
from tests.support.paths import ROOT, TOPOLOGIES

stack = fresh_stack

WRITTEN = "192.0.2.10:8443"
"""The documents' address."""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as found:
        return int(found.getsockname()[1])


class Machine:
    """A directory to type in, where `vswitchctl` is this one."""

    def __init__(self, stack: Stack, directory: Path, address: str) -> None:
        directory.mkdir()
        command = directory / "bin" / "vswitchctl"
        command.parent.mkdir()
        command.write_text(f'#!/bin/sh\nexec {sys.executable} -m vswitchctl.cli.main "$@"\n')
        command.chmod(0o755)
        self.directory = directory
        self._address = address
        paths = os.pathsep.join(filter(None, (str(ROOT), os.environ.get("PYTHONPATH"))))
        path = f"{command.parent}:{os.environ['PATH']}"
        self.env = {**stack.env, "PATH": path, "PYTHONPATH": paths}

    def type(self, script: str) -> str:
        script = script.replace(WRITTEN, self._address).replace("192.0.2.10", self._address.partition(":")[0])
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script],
            env=self.env,
            cwd=self.directory,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout


def test_the_documented_commands_reach_the_daemon_from_elsewhere(stack: Stack, tmp_path: Path) -> None:
    stack.apply(TOPOLOGIES / "two-tenants.yaml")
    address = f"127.0.0.1:{free_port()}"
    here, there = Machine(stack, tmp_path / "here", address), Machine(stack, tmp_path / "there", address)
    (invite,) = documents.section("Give a colleague access")
    (print_fingerprint,) = documents.section("Make the browser trust the host")
    (create_token,) = documents.section("Create a token")
    export, *client_commands = documents.section("Connect from the client")
    (create_tenant_token,) = documents.section("Restrict a token to one tenant")
    (list_and_revoke,) = documents.section("List and revoke tokens")

    config = tmp_path / "vswitchctl.conf"
    here.env["VSWITCHCTL_CONFIG"] = str(config)
    assert "add --yes" in here.type(f"! {invite.strip()} 2>&1 </dev/null")
    assert not config.exists() and not (stack.state_dir / "pki" / "ca.crt").exists()
    printed = here.type(f"{invite.strip()} --yes")
    invitation = dict(re.split(r"  +", line) for line in printed.splitlines())
    assert config.read_text() == f"api_listen = {address}\n"
    assert invitation["Web UI"] == f"https://{address}/ui/"
    pid = stack.daemon_pid()
    second = json.loads(here.type("vswitchctl token invite bob --json </dev/null"))
    assert (second["url"], second["token"]["role"], stack.daemon_pid()) == (invitation["API"], "viewer", pid)
    here.type(create_token)
    for name, file in (
        ("ca.crt", Path(invitation["CA file"])),
        ("laptop.token", here.directory / "laptop.token"),
    ):
        (there.directory / name).write_bytes(file.read_bytes())
        (there.directory / name).chmod(0o600)
    there.env["VSWITCHCTL_RUN_DIR"] = str(tmp_path / "no-daemon-here")

    shown = there.type(export + "".join(client_commands))
    assert re.search(r"^two-tenants +in-sync", shown, re.M)
    assert '"name":"two-tenants"' in shown, "curl's answer"

    assert invitation["CA"].split()[1] in there.type(print_fingerprint)
    handshake = f"openssl s_client -connect {address} </dev/null | openssl x509 -noout -fingerprint -sha256"
    assert invitation["Certificate"].split()[1] in there.type(handshake)
    (there.directory / "laptop.token").write_text(invitation["Token"])
    (there.directory / "one.yaml").write_text("name: one\n")
    there.type(f"{export}vswitchctl apply one.yaml --yes")
    assert [change["by"] for change in stack.json("history", "one")] == ["token alice"]

    here.type(create_tenant_token)
    secret = (here.directory / "red.token").read_text()
    (there.directory / "laptop.token").write_text(secret)
    view = there.type(
        f"{export}vswitchctl show topology two-tenants --json\nvswitchctl flows\nvswitchctl acls --log"
    )
    assert "red-web1:eth0" in view
    assert "blue" not in view
    listed = here.type(list_and_revoke)
    assert "red" in listed
    assert "revoked laptop" in listed
    for file in (stack.state_dir / "daemon.log", stack.state_dir / "intent.db"):
        assert secret.strip().split("_", 2)[2].encode() not in file.read_bytes()


def test_a_daemon_whose_certificate_is_missing_starts_nothing(tmp_path: Path) -> None:
    before = machine()
    stack = Stack(tmp_path)
    stack.env["VSWITCHCTL_API_LISTEN"] = "127.0.0.1:0"
    done = stack.call("run")
    assert done.returncode == 1
    assert "api_listen needs a certificate" in done.stderr
    assert "run 'vswitchctl pki init'" in done.stderr
    assert machine() == before
