"""Runs a daemon with a private Open vSwitch, whose ports have numbers but no devices.

The intent database, the API, the reconcile loop, the compiler, the OpenFlow driver and the flow tables are
real. The devices are simulated, because ovs-vswitchd would need hours to add ten thousand, and the measured
operations create none.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from scripts.bench.helpers.dummy_switch import Switch
from tests.support.paths import ROOT
from vswitchctl.api_client.client import Client
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.settings import Settings


@dataclass
class Site:
    """A running host with its PIDs. The `servers` are ovs-vswitchd and the intent database."""

    switch: Switch
    client: Client
    socket: Path
    daemon: int
    servers: tuple[int, ...]
    _reads: Path

    def reads(self) -> int:
        """Return how often the daemon has read all flows of the switch for queries."""
        return self._reads.stat().st_size


@contextmanager
def site() -> Iterator[Site]:
    """Start the switch, the database and the daemon, and remove them after the block."""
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
        environment = os.environ | settings.environment() | {"PYTHONPATH": str(ROOT)}
        daemon = stack.enter_context(subprocess.Popen(argv, env=environment, stdout=subprocess.PIPE))
        stack.callback(daemon.terminate)
        if daemon.stdout is None or daemon.stdout.readline() != b"ready\n":
            sys.exit("bench: the daemon did not start; see above")
        client = stack.enter_context(Client(settings.api_socket))
        servers = switch.pid, IntentServer(settings).daemon.pid or 0
        yield Site(switch, client, settings.api_socket, daemon.pid, servers, reads)
