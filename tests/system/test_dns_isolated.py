"""A network without a way out forwards DNS queries only on request, or after an upgrade."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.database.earlier_release import forget_upgrade_keys
from tests.support.scenarios.dhcp import answer
from tests.support.waiting import until

SERVICE = "10.1.0.254"
OUTSIDE = "198.51.100.7"
TOPOLOGY = """
name: vault
networks:
  vault: {subnets: 10.1.0.0/24, dhcp: true}
nodes:
  br0: {kind: bridge}
  box: {kind: namespace, bridge: br0, interfaces: {eth0: {network: vault, ip: 10.1.0.9/24}}}
"""


@pytest.fixture
def queries(tmp_path: Path) -> Iterator[Path]:
    """Give the host a resolver that answers every name, and yield the log of its queries."""
    log = tmp_path / "queries"
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.13\n")
    options = "-k -C /dev/null --no-resolv --no-hosts --pid-file= --user=root --bind-interfaces --log-queries"
    command = ["dnsmasq", *options.split(), "--listen-address=127.0.0.13", f"--address=/#/{OUTSIDE}"]
    with subprocess.Popen([*command, f"--log-facility={log}"]) as server:
        run("mount", "--bind", str(tmp_path / "resolv.conf"), "/etc/resolv.conf")
        try:
            yield log
        finally:
            run("umount", "/etc/resolv.conf")
            server.terminate()


def resolves(name: str) -> bool:
    return OUTSIDE in answer("box", f"{name}.example", SERVICE)


def assert_closed(name: str, queries: Path) -> None:
    until(lambda: "REFUSED" in answer("box", "probe.example", SERVICE), "the service refuses outside names")
    assert "10.1.0.9" in answer("box", "box.vault.internal", SERVICE)
    assert not resolves(name)
    assert name not in queries.read_text()


def test_only_a_key_or_an_upgrade_lets_queries_leave(stack: Stack, tmp_path: Path, queries: Path) -> None:
    file = tmp_path / "vault.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    assert_closed("first", queries)

    forget_upgrade_keys(f"unix:{stack.run_dir}/intent.sock")
    until(lambda: resolves("upgraded"), "a topology of an earlier release forwards")
    assert "upgraded" in queries.read_text()
    assert "DNS queries leave these networks" in " ".join(stack.cli("status", code=1).split())
    assert "resolvers" not in stack.cli("export", "vault")

    assert "no longer resolve outside names: vault" in " ".join(
        stack.cli("apply", str(file), "--yes").split()
    )
    assert_closed("second", queries)
    stack.cli("status")

    stack.call("rollback", "vault", "--yes")
    until(lambda: resolves("restored"), "the earlier generation forwards")
    stack.cli("status", code=1)

    file.write_text(TOPOLOGY.replace("dhcp: true", "dhcp: {resolvers: host}"))
    stack.apply(file)
    stack.cli("status")
    assert resolves("asked")
