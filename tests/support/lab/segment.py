"""Three hosts on one segment: a daemon and an Open vSwitch of its own in each of three network namespaces."""

import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon import forked
from tests.support.daemon.stack import Stack, machine
from tests.support.diagnostics import noted_on_failure
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

HOSTS = ("hv1", "hv2", "hv3")


class Host(Stack):
    """A daemon and an Open vSwitch in a network namespace, with the database of another host."""

    def __init__(self, directory: Path, name: str, intent: str) -> None:
        super().__init__(directory)
        self.name = name
        self.env |= {"VSWITCHCTL_HOST": name, "VSWITCHCTL_LIBVIRT_URIS": "none"}
        if intent:
            self.env["VSWITCHCTL_INTENT_REMOTE"] = intent

    def call(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return forked.run(arguments, self.env, Path.cwd(), scaled(180), place=Path("/run/netns", self.name))

    def waiting_tunnels(self) -> list[str]:
        """Those that do not work: Open vSwitch drops what goes there until it knows the other end's MAC."""
        said = self.vsctl("--bare", "--columns=name,bfd_status", "find", "interface", "bfd:enable=true")
        return [row for row in said.split("\n\n") if row and "state=up" not in row.split()]

    def vswitchd(self) -> Path:
        """Its control socket."""
        return next(self.rundir.glob("ovs-vswitchd.*.ctl"))


def each(hosts: Iterable[Host], *arguments: str) -> None:
    """The same command on several hosts at once."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda host: host.cli(*arguments), hosts))


@contextmanager
def three_hosts() -> Iterator[dict[str, Host]]:
    """Three, on one segment, with addresses of both families on `eth1`."""
    directory = Path(tempfile.mkdtemp(prefix="vs", dir="/tmp"))
    found: dict[str, Host] = {}
    try:
        run("ip", "netns", "add", "wire")
        run("ip", "-n", "wire", "link", "add", "br0", "type", "bridge")
        run("ip", "-n", "wire", "link", "set", "br0", "up")
        for number, name in enumerate(HOSTS, 1):
            run("ip", "netns", "add", name)
            run(
                "ip",
                "link",
                "add",
                name,
                "netns",
                "wire",
                "type",
                "veth",
                "peer",
                "name",
                "eth1",
                "netns",
                name,
            )
            run("ip", "-n", "wire", "link", "set", name, "master", "br0", "up")
            run("ip", "-n", name, "link", "set", "lo", "up")
            run("ip", "-n", name, "link", "set", "eth1", "up")
            run("ip", "-n", name, "address", "add", f"192.0.2.{number}/24", "dev", "eth1")
            run("ip", "-n", name, "address", "add", f"2001:db8::{number}/64", "dev", "eth1", "nodad")
            intent = f"unix:{found['hv1'].run_dir}/intent.sock" if found else ""
            found[name] = Host(directory / name, name, intent)
        first, *others = found.values()
        with noted_on_failure():
            first.cli("up")
            each(others, "up")
            yield found
    finally:
        each(found.values(), "down", "--purge")
        for name in (*HOSTS, "wire"):
            run("ip", "netns", "delete", name, check=False)
        shutil.rmtree(directory, ignore_errors=True)
    # Labs beside it come and go; scripts/isolated sees whatever else is left.
    until(lambda: str(directory) not in str(machine()), f"nothing of it is left: {machine()}")
