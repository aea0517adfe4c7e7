"""A daemon over a private Open vSwitch, with ports that are numbers without devices behind them.

Real are the intent database, the API on its socket, the loop, the compiler, the OpenFlow driver and
ovs-vswitchd's flow tables. Devices are taken for made as soon as they are wanted: ten thousand real ones
would take ovs-vswitchd hours, and what is measured makes none.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from stand_ins import BRIDGE

from vswitchctl.cli.common.client import Client
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.settings import Settings

SCHEMA = "/usr/share/openvswitch/vswitch.ovsschema"


class Switch:
    """A private Open vSwitch on the dummy datapath with one bridge and no ports."""

    def __init__(self, rundir: Path) -> None:
        self._database = f"unix:{rundir}/db.sock"
        self._file = f"{rundir}/conf.db"
        self._env = os.environ | dict.fromkeys(("OVS_RUNDIR", "OVS_DBDIR", "OVS_LOGDIR"), str(rundir))
        self._daemons: list[subprocess.Popen[bytes]] = []

    def run(self, *argv: str) -> str:
        return subprocess.run(argv, env=self._env, capture_output=True, text=True, check=True).stdout

    def _start(self, *argv: str) -> None:
        self._daemons.append(subprocess.Popen([*argv, "-vconsole:off"], env=self._env))

    def start(self) -> None:
        self.run("ovsdb-tool", "create", self._file, SCHEMA)
        self._start("ovsdb-server", f"--remote=p{self._database}", self._file)
        vsctl = ("ovs-vsctl", f"--db={self._database}", "--retry", "--timeout=30")
        self.run(*vsctl, "--no-wait", "init")
        self._start("ovs-vswitchd", "--enable-dummy=override", "--pidfile", self._database)
        bridge = (
            "set",
            "bridge",
            BRIDGE,
            "fail_mode=secure",
            "datapath_type=netdev",
        )  # dummy, by the override
        self.run(*vsctl, "add-br", BRIDGE, "--", *bridge)

    def stop(self) -> None:
        for daemon in reversed(self._daemons):
            daemon.terminate()
            daemon.wait()

    @property
    def pid(self) -> int:
        """Of ovs-vswitchd."""
        return self._daemons[-1].pid

    @property
    def environment(self) -> dict[str, str]:
        return self._env


@dataclass
class Site:
    """daemon: its pid. servers: those of ovs-vswitchd and of the intent database's ovsdb-server."""

    switch: Switch
    client: Client
    socket: Path
    daemon: int
    servers: tuple[int, ...]
    _reads: Path

    def reads(self) -> int:
        """How often the daemon has read all flows of the switch for queries."""
        return self._reads.stat().st_size


@contextmanager
def site() -> Iterator[Site]:
    """Everything running, and ended and removed afterwards."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="vb")))
        rundir = directory / "ovs"
        reads = directory / "reads"
        rundir.mkdir()
        switch = Switch(rundir)
        stack.callback(switch.stop)
        switch.start()
        settings = Settings(run_dir=directory / "run", state_dir=directory / "state", ovs_rundir=rundir)
        settings.make_directories()
        embedded = Embedded(settings)
        stack.callback(embedded.down, purge=True)
        embedded.up_intent()
        argv = [sys.executable, str(Path(__file__).with_name("site_daemon.py")), str(reads)]
        environment = os.environ | settings.environment()
        daemon = stack.enter_context(subprocess.Popen(argv, env=environment, stdout=subprocess.PIPE))
        stack.callback(daemon.terminate)
        if daemon.stdout is None or daemon.stdout.readline() != b"ready\n":
            sys.exit("bench: the daemon did not start; see above")
        client = stack.enter_context(Client(settings.api_socket))
        servers = switch.pid, IntentServer(settings).daemon.pid or 0
        yield Site(switch, client, settings.api_socket, daemon.pid, servers, reads)
