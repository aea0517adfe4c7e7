"""Two hosts of one intent database: network namespaces joined by a veth pair, a daemon in each."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon import forked
from tests.support.daemon.stack import Stack, machine
from tests.support.waiting import until
from vswitchctl.intent.schema_file import schema_path


class Host(Stack):
    """A host of two, `hv1` or `hv2`. Its commands run in its network namespace, in the mounts of the test."""

    def __init__(self, directory: Path, number: int) -> None:
        super().__init__(directory)
        self.name = f"hv{number}"
        self.address = f"192.0.2.{number}"
        self.pki = self.state_dir / "pki"
        self.env |= {
            "VSWITCHCTL_HOST": self.name,
            "VSWITCHCTL_INTENT_REMOTE": f"unix:{directory.parent / 'intent.sock'}",
            "VSWITCHCTL_PEER_LISTEN": self.address,
            "VSWITCHCTL_LIBVIRT_URIS": "none",
        }

    def within(self, *argv: str) -> list[str]:
        """The command in the host's network namespace. (ip netns exec would give it other mounts.)"""
        return ["nsenter", f"--net=/run/netns/{self.name}", *argv]

    def call(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return forked.run(arguments, self.env, Path.cwd(), 180, place=Path("/run/netns", self.name))


@contextlib.contextmanager
def two_hosts() -> Iterator[tuple[Host, Host]]:
    """hv1 has the authority and the database. Afterwards all of it is gone, or it fails."""
    before = machine()
    directory = Path(tempfile.mkdtemp(prefix="vs", dir="/tmp"))
    hosts = Host(directory / "1", 1), Host(directory / "2", 2)
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, directory)
        _wire(hosts, stack)
        stack.enter_context(_database(directory))
        certify(*hosts)
        for host in hosts:
            stack.callback(host.cli, "down", "--purge")
            host.cli("up")
        yield hosts
    until(lambda: machine() == before, f"the machine is as it was: {before}, now {machine()}")


def certify(first: Host, second: Host) -> None:
    """As the documents have it, with a copy in place of ssh."""
    first.cli("pki", "init")
    first.cli("pki", "issue", "--here")
    first.cli("pki", "issue", second.name, "-o", str(second.pki))


def _wire(hosts: tuple[Host, Host], stack: contextlib.ExitStack) -> None:
    for host in hosts:
        run("ip", "netns", "add", host.name)
        stack.callback(run, "ip", "netns", "del", host.name)
    run("ip", "-n", "hv1", "link", "add", "under", "type", "veth", "peer", "name", "under", "netns", "hv2")
    for host in hosts:
        for command in ("link set lo up", f"addr add {host.address}/24 dev under", "link set under up"):
            run("ip", "-n", host.name, *command.split())


@contextlib.contextmanager
def _database(directory: Path) -> Iterator[None]:
    """Of both, by a socket that both see."""
    file = directory / "intent.db"
    directory.mkdir(exist_ok=True)
    run("ovsdb-tool", "create", str(file), str(schema_path()))
    control = {"OVS_RUNDIR": str(directory), "OVS_LOGDIR": str(directory)}
    server = subprocess.Popen(
        ["ovsdb-server", f"--remote=punix:{directory / 'intent.sock'}", str(file)],
        env={**os.environ, **control},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    try:
        yield
    finally:
        server.terminate()
        server.wait(30)
