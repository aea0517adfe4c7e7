"""The daemon's service starts before Open vSwitch's, as on a machine whose units are in no order."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, as_before
from tests.support.paths import short_directory
from tests.support.switch.instances import HostNamespace, Ovs
from tests.support.waiting import until

FILE = """
name: late
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.1.0.0/24]}}
nodes:
  br-late: {kind: bridge}
  a: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24}}}
  b: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24}}}
links:
  - {ends: ["a:eth0", br-late]}
  - {ends: ["b:eth0", br-late]}
"""


class Here(HostNamespace):
    """The namespace of the test itself, where its daemon is, too."""

    def __init__(self) -> None:
        super().__init__("")
        self.path = Path("/proc/self/ns/net")


@pytest.fixture
def system() -> Iterator[Ovs]:
    """An Open vSwitch of the system, which does not run yet."""
    with as_before(), short_directory() as directory:
        ovs = Ovs(directory, Here())
        try:
            yield ovs
        finally:
            ovs.stop()


def test_a_daemon_finds_an_open_vswitch_that_starts_after_it(system: Ovs, tmp_path: Path) -> None:
    with short_directory() as directory:
        stack = Stack(directory)
        stack.env["VSWITCHCTL_SYSTEM_OVS_RUNDIR"] = str(system.rundir)
        argv = [sys.executable, "-m", "vswitchctl.cli.main", "run"]
        with subprocess.Popen(argv, env=stack.env, stderr=subprocess.DEVNULL) as daemon:
            try:
                until(lambda: stack.call("show", "hosts").returncode == 0, "the daemon answers")
                file = tmp_path / "late.yaml"
                file.write_text(FILE)
                refused = stack.call("apply", str(file), "--yes")
                assert refused.returncode == 1 and "does not answer" in refused.stderr
                assert {view["status"] for view in stack.get("/hosts")} == {"stale"}

                system.start()

                until(lambda: {view["status"] for view in stack.get("/hosts")} == {"in-sync"}, "it is found")
                stack.apply(file)
                assert system.vsctl("list-br") == "br-late"
                assert "1 received" in run("ip", "netns", "exec", "a", "ping", "-c1", "-W5", "10.1.0.12")
                checks = {view["check"]: view["level"] for view in stack.json("doctor", code=0)}
                assert checks["ovs-vswitchd"] == checks["Open vSwitch database"] == "ok"

                system.kill("ovsdb-server")
                until(lambda: stack.get("/hosts")[0]["status"] == "stale", "it is away")
                system.start_database()
                until(lambda: stack.get("/hosts")[0]["status"] == "in-sync", "the same one is found again")
                stack.cli("destroy", "late", "--yes")
            finally:
                daemon.terminate()
                daemon.wait(60)
                stack.cli("down", "--purge")
