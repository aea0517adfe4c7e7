"""Before `db restore` asks, it says what the backup does to traffic, or that this is unknown."""

import json
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

stack = fresh_stack

SITE = """
name: site
networks: {web: {subnets: 10.1.0.0/24}}
acls: {login: [{direction: in, action: allow, protocol: tcp, ports: 22}]}
nodes:
  br0: {kind: bridge}
  client: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: auto}}}
  server: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.2/24, acls: login}}}
"""
OLD_SITE = SITE.replace("ports: 22", "ports: 23")


def apply(stack: Stack, text: str) -> None:
    file = stack.state_dir.with_name("topology.yaml")
    file.write_text(text)
    stack.apply(file)


def bridge_only(name: str) -> str:
    return f"name: {name}\nnodes: {{br-{name}: {{kind: bridge}}}}\n"


def declined_restore(stack: Stack, backup: str) -> str:
    """Return what the command says before its question, which gets no answer."""
    done = stack.call("db", "restore", backup)
    assert done.returncode != 0 and "Replace all topologies" in done.stdout, done
    return done.stderr


def connect(cleanup: ExitStack, port: int) -> tuple[socket.socket, socket.socket]:
    client = cleanup.enter_context(socket_in("client", socket.AF_INET, socket.SOCK_STREAM))
    with socket_in("server", socket.AF_INET, socket.SOCK_STREAM) as listener:
        listener.bind(("", port))
        listener.listen()
        listener.settimeout(scaled(20))
        client.settimeout(scaled(20))
        client.connect(("10.1.0.2", port))
        return client, cleanup.enter_context(listener.accept()[0])


@pytest.fixture
def backup(tmp_path: Path) -> str:
    return str(tmp_path / "backup.db")


def test_the_restore_announces_what_it_cuts_opens_creates_and_destroys(stack: Stack, backup: str) -> None:
    for text in (OLD_SITE, bridge_only("same"), bridge_only("lost")):
        apply(stack, text)
    stack.cli("db", "backup", backup)
    stack.cli("destroy", "lost", "--yes")
    apply(stack, bridge_only("later"))
    apply(stack, SITE)
    with ExitStack() as cleanup:
        client, server = connect(cleanup, 22)

        said = declined_restore(stack, backup)

        assert "Topology 'later' is not in the backup:\n- topology later" in said
        assert "Topology 'lost' is only in the backup:\n+ topology lost" in said
        assert "Topology 'same' is declared in the backup as it is now." in said
        _, _, plan = said.partition("Topology 'site' differs in the backup:")
        assert "gained tcp 23" in plan and "lost   tcp 22" in plan, said
        assert "cuts 1 open connection from client to server:22" in plan
        assert "unknown" not in said and "the restore changes the" not in said
        client.sendall(b"?")
        assert server.recv(1) == b"?", "nothing has changed yet"

        done = stack.call("db", "restore", backup, "--yes")

        assert done.stdout.startswith("restored the database"), done
        assert "cuts 1 open connection" in done.stderr
        until(lambda: stack.in_sync("site"), "the backup is applied")
        connect(cleanup, 23)
        client.sendall(b"?")
        server.settimeout(scaled(1))
        with pytest.raises(TimeoutError):
            server.recv(1)


def test_without_the_daemon_the_effect_is_unknown_and_the_restore_works(stack: Stack, backup: str) -> None:
    apply(stack, OLD_SITE)
    stack.cli("db", "backup", backup)
    apply(stack, SITE)
    stack.kill_daemon()

    said = declined_restore(stack, backup)
    result = stack.json("db", "restore", backup)

    stack.cli("up")
    assert "the effect of the restore on topology 'site' is unknown" in said
    assert result["topologies"] == ["site"]
    until(lambda: stack.in_sync("site"), "the backup is applied")
    with ExitStack() as cleanup:
        connect(cleanup, 23)


def test_the_restore_announces_other_numbers_for_the_same_declaration(stack: Stack, backup: str) -> None:
    apply(stack, SITE)
    stack.cli("db", "backup", backup)
    apply(stack, SITE.replace("server:", "other:"))
    # The first zone now belongs to a third node, so the server comes back with another one.
    third = (
        "  third: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: auto, acls: login}}}\n"
    )
    apply(stack, SITE.replace("server:", "other:") + third)
    apply(stack, SITE + third)
    apply(stack, SITE)

    said = declined_restore(stack, backup)

    assert "Topology 'site' is declared in the backup as it is now." in said
    assert "changes the conntrack zone of server:eth0 in topology 'site'" in said


def test_a_backup_that_a_host_could_not_read_is_refused(stack: Stack, backup: str) -> None:
    apply(stack, SITE.replace("10.1.0.0/24}", "10.1.0.0/24, dhcp: {records: {api: server}}}"))
    stack.cli("db", "backup", backup)
    apply(stack, SITE)
    remote = Settings(run_dir=stack.run_dir, state_dir=stack.state_dir).private_intent_remote
    old_host = {"op": "insert", "table": "Host", "row": {"name": "old", "version": "0.10.0"}}
    assert "error" not in run("ovsdb-client", "transact", remote, json.dumps([DATABASE, old_host]))
    stack.kill_daemon()

    done = stack.call("db", "restore", backup, "--yes", "--force")

    stack.cli("up")
    assert done.returncode == 1 and "too old to read" in done.stderr, done
    assert "records" not in stack.cli("export", "site")


def test_a_device_may_come_from_another_topology_but_not_from_the_host(stack: Stack, backup: str) -> None:
    apply(stack, bridge_only("first"))
    stack.cli("db", "backup", backup)
    stack.cli("destroy", "first", "--yes")
    run("ip", "link", "add", "br-first", "type", "bridge")
    try:
        refused = stack.call("db", "restore", backup, "--yes")
        assert refused.returncode == 1 and "br-first" in refused.stderr, refused
        assert stack.json("show", "topologies") == []
        assert stack.json("db", "restore", backup, "--force")["topologies"] == ["first"]
    finally:
        run("ip", "link", "delete", "br-first")
    until(lambda: stack.in_sync("first"), "the backup is applied")

    stack.cli("destroy", "first", "--yes")
    apply(stack, bridge_only("first").replace("name: first", "name: renamed"))
    stack.cli("db", "restore", backup, "--yes")
    until(lambda: stack.in_sync("first"), "the bridge is back in its first topology")
