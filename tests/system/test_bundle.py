"""`doctor --bundle` on a real host, whose logs and settings are full of secrets."""

import base64
import os
import signal
import socket
import struct
from pathlib import Path

import pytest

from tests.support.bundles import Bundle
from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.waiting import until
from vswitchctl.hosts.membership.join_token import JoinToken

stack = fresh_stack

HOST = f"hosts/{socket.gethostname()}"
PAYLOAD = b"card-4111-1111-1"

TOPOLOGY = """
name: lan
networks: {lan: {subnets: 10.1.0.0/24}}
acls:
  watched: [{direction: in, action: allow, log: true, description: acl-log-marker}]
nodes:
  br-lan: {kind: bridge}
  one: {kind: namespace, bridge: br-lan, interfaces: {eth0: {network: lan, ip: 10.1.0.1/24}}}
  two: {kind: namespace, bridge: br-lan, interfaces: {eth0: {network: lan, ip: 10.1.0.2/24, acls: [watched]}}}
"""


def make_open_vswitch_dump_a_payload(stack: Stack) -> None:
    """Open vSwitch warns about unknown data in an OpenFlow hello, and dumps the message."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(stack.rundir / "br-lan.mgmt"))
        connection.sendall(struct.pack(">BBHI8x", 5, 0, 16 + len(PAYLOAD), 1) + PAYLOAD)
        log = stack.state_dir / "ovs/ovs-vswitchd.log"
        until(lambda: PAYLOAD in log.read_bytes(), "Open vSwitch has logged the payload")


def plant_secrets(stack: Stack) -> list[str]:
    """Put secrets into the files, the logs and the settings, and return them."""
    token = stack.json("token", "create", "--role", "viewer")["secret"]
    stack.cli("pki", "init")
    tls_key = (stack.state_dir / "pki/ca.key").read_text()
    wireguard_key = base64.b64encode(os.urandom(32)).decode()
    join_token = JoinToken("hv2", "secret", "fingerprint", (("192.0.2.1", 6645),)).encode()
    with (stack.state_dir / "daemon.log").open("a") as log:
        for secret in (token, wireguard_key, join_token, tls_key.replace("\n", " ")):
            log.write(f"2026-01-01 00:00:00,000 WARNING vswitchctl.api: cannot use {secret}\n")
        log.write(tls_key)
    stack.env["VSWITCHCTL_LIBVIRT_URIS"] = "test://root:hunter2@/default"
    make_open_vswitch_dump_a_payload(stack)
    run("ip", "netns", "exec", "one", "ping", "-c", "1", "-w", "30", "10.1.0.2")
    until(lambda: "acl-log-marker" in stack.log(), "the ACL has logged the ping")
    payloads = (PAYLOAD.decode(), PAYLOAD[:8].hex(" "), "acl-log-marker")
    return [token[-43:], *tls_key.splitlines()[1:-1], wireguard_key, join_token, "hunter2", *payloads]


def check(file: Path, secrets: list[str]) -> Bundle:
    bundle = Bundle(file)
    assert file.stat().st_mode & 0o777 == 0o600
    assert {secret: bundle.files_with(secret) for secret in secrets} == {secret: [] for secret in secrets}
    assert "cannot use [removed]" in bundle.files[f"{HOST}/logs/daemon.log"]
    assert "unknown data in hello" in bundle.files[f"{HOST}/logs/ovs-vswitchd.log"]
    assert "10.1.0.2" in bundle.files[f"{HOST}/flows.jsonl"]
    assert bundle.records(f"{HOST}/doctor.jsonl")
    assert "topology.applied" in {event["kind"] for event in bundle.records(f"{HOST}/events.jsonl")}
    assert bundle.contents["cut"] == []
    return bundle


@pytest.mark.ci
def test_a_bundle_has_logs_and_flows_but_no_secret_with_and_without_the_daemon(
    stack: Stack, tmp_path: Path
) -> None:
    (tmp_path / "lan.yaml").write_text(TOPOLOGY)
    stack.apply(tmp_path / "lan.yaml")
    secrets = plant_secrets(stack)
    stack.cli("doctor", "--bundle", str(tmp_path / "up.tar.gz"))
    bundle = check(tmp_path / "up.tar.gz", secrets)
    assert bundle.contents["missing"] == {}
    assert len(bundle.records(f"{HOST}/flows.jsonl")) == stack.ofctl("dump-flows", "br-lan").count("n_bytes=")

    events = stack.state_dir / "events"
    until(lambda: events.exists() and "topology.applied" in events.read_text(), "the events are saved")
    stack.kill_daemon()
    result = stack.call("doctor", "--bundle", str(tmp_path / "down.tar.gz"))
    del stack.env["VSWITCHCTL_LIBVIRT_URIS"]
    stack.cli("up")
    assert result.returncode == 0 and "the bundle lacks status.json" in result.stderr, result.stderr
    bundle = check(tmp_path / "down.tar.gz", secrets)
    assert "test://[removed]@/default" in bundle.files[f"{HOST}/settings.json"]
    assert "cannot connect to the daemon" in bundle.contents["missing"]["status.json"]


def test_a_daemon_that_hangs_counts_as_down(stack: Stack, tmp_path: Path) -> None:
    os.kill(stack.daemon_pid(), signal.SIGSTOP)
    try:
        contents = stack.json("doctor", "--bundle", str(tmp_path / "bundle.tar.gz"))
    finally:
        os.kill(stack.daemon_pid(), signal.SIGCONT)
    assert "did not reply" in contents["missing"]["status.json"]
    assert f"{HOST}/logs/daemon.log" in contents["files"]


def test_a_remote_viewer_gets_a_bundle_but_a_tenant_does_not(stack: Stack, tmp_path: Path) -> None:
    (tmp_path / "red.yaml").write_text("name: red\ntenants: {red: {}}\nnodes: {br-red: {kind: bridge}}")
    stack.apply(tmp_path / "red.yaml")
    stack.cli("pki", "init")
    stack.cli("pki", "issue", "--here")
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
    stack.env["VSWITCHCTL_API_LISTEN"] = address
    stack.cli("restart")
    token = tmp_path / "token"
    token.touch(0o600)
    file = tmp_path / "bundle.tar.gz"
    remote = (f"--url=https://{address}", f"--token-file={token}", f"--ca-file={stack.state_dir}/pki/ca.crt")

    token.write_text(stack.json("token", "create", "--role", "viewer", "--tenant", "red")["secret"])
    assert "restricted to one tenant" in stack.call(*remote, "doctor", "--bundle", str(file)).stderr
    token.write_text(stack.json("token", "create", "--role", "viewer")["secret"])
    assert stack.json(*remote, "doctor", "--bundle", str(file))["missing"] == {}


def test_a_mistake_writes_no_file(stack: Stack, tmp_path: Path) -> None:
    link = tmp_path / "link"
    link.symlink_to(tmp_path / "absent")
    for arguments, reason in (
        ((str(link),), "already exists"),
        ((str(tmp_path / "absent/bundle.tar.gz"),), "cannot create"),
        ((str(tmp_path / "bundle.tar.gz"), "--host", "hv9"), "unknown host"),
    ):
        result = stack.call("doctor", "--bundle", *arguments)
        assert result.returncode == 1 and reason in result.stderr, result.stderr
    assert list(tmp_path.iterdir()) == [link]
