"""A private Open vSwitch on the dummy datapath, with one bridge and no ports."""

import os
import subprocess
from pathlib import Path

from scripts.bench.helpers.stand_ins import BRIDGE

SCHEMA = "/usr/share/openvswitch/vswitch.ovsschema"


class Switch:
    def __init__(self, rundir: Path) -> None:
        self._database = f"unix:{rundir}/db.sock"
        self._file = f"{rundir}/conf.db"
        self._daemons: list[subprocess.Popen[bytes]] = []
        self.environment = os.environ | dict.fromkeys(("OVS_RUNDIR", "OVS_DBDIR", "OVS_LOGDIR"), str(rundir))

    @property
    def pid(self) -> int:
        """The process ID of ovs-vswitchd."""
        return self._daemons[-1].pid

    def run(self, *argv: str) -> None:
        done = subprocess.run(argv, env=self.environment, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"{' '.join(argv)}: {done.stdout[:500]}{done.stderr}")

    def start(self) -> None:
        self.run("ovsdb-tool", "create", self._file, SCHEMA)
        self._start("ovsdb-server", f"--remote=p{self._database}", self._file)
        vsctl = ("ovs-vsctl", f"--db={self._database}", "--retry", "--timeout=30")
        self.run(*vsctl, "--no-wait", "init")
        # The override puts the dummy datapath in the place of `netdev`.
        self._start("ovs-vswitchd", "--enable-dummy=override", "--pidfile", self._database)
        bridge = ("set", "bridge", BRIDGE, "fail_mode=secure", "datapath_type=netdev")
        self.run(*vsctl, "add-br", BRIDGE, "--", *bridge)

    def stop(self) -> None:
        for daemon in reversed(self._daemons):
            daemon.terminate()
            daemon.wait()

    def _start(self, *argv: str) -> None:
        self._daemons.append(subprocess.Popen([*argv, "-vconsole:off"], env=self.environment))
