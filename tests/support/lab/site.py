"""What is behind the uplinks of a lab: a switch of its own with VLANs, and machines at its access ports.

An Open vSwitch that learns by itself (NORMAL), without a line of ours. Between it and the hosts is the lab's
physical switch, a Linux bridge, and `moves` counts the MAC addresses that change their port there.
"""

import os
import re
import select
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.waiting import until
from vswitchctl.lab.lab import LABS, UNDERLAY
from vswitchctl.lab.machine import Machine

SWITCH = "switch0"
_FIRST, _LAST = "02:00:00:00:ff:01", "02:00:00:00:ff:02"
_RUN = "/run/outside"
_START = f"""
set -e
mkdir -p {_RUN}; cd {_RUN}
export OVS_RUNDIR={_RUN} OVS_LOGDIR={_RUN} OVS_DBDIR={_RUN}
ovsdb-tool create conf.db /usr/share/openvswitch/vswitch.ovsschema
ovsdb-server --detach --no-chdir --pidfile --log-file -vconsole:off --remote=punix:db.sock conf.db
ovs-vsctl --db=unix:db.sock --no-wait init
ovs-vswitchd --detach --no-chdir --pidfile --log-file -vconsole:off unix:{_RUN}/db.sock
ip link add trunk type veth peer name trunk-far
ip link set trunk-far master {SWITCH} up
ip link set trunk up
# Hosts on the kernel datapath leave checksums to the NIC, and this userspace switch would not complete them.
ethtool -K trunk-far tx off >/dev/null
ovs-vsctl --db=unix:db.sock add-br outside -- set bridge outside datapath_type=netdev
ovs-vsctl --db=unix:db.sock add-port outside trunk
"""


class Site:
    """`run` is a command on the machine with the physical switch; machines there are network namespaces."""

    def __init__(self, lab: Lab) -> None:
        self._directory = str(LABS / lab.name / UNDERLAY)

    def command(self, *argv: str) -> list[str]:
        """A command there, for `subprocess`."""
        return [sys.executable, "-m", "vswitchctl.lab.run_in_host", self._directory, *argv]

    def run(self, *argv: str, check: bool = True) -> str:
        done = subprocess.run(self.command(*argv), capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0 or not check, f"{' '.join(argv)}\n{done.stdout}{done.stderr}"
        return done.stdout

    def process(self, *argv: str) -> subprocess.Popen[str]:
        return subprocess.Popen(self.command(*argv), stdout=subprocess.PIPE, text=True, env=os.environ)

    def start(self) -> None:
        self.run("sh", "-c", _START)

    def machine(self, name: str, vlan: int, *addresses: str, routes: dict[str, str] | None = None) -> None:
        """A machine at an access port. routes: destination -> next hop."""
        commands = [
            f"ip netns add {name}",
            f"ip link add {name} type veth peer name eth0 netns {name}",
            f"ip link set {name} up",
            f"ip -n {name} link set eth0 up",
            f"ip netns exec {name} ethtool -K eth0 tx off",
            f"ip netns exec {name} sysctl -qw net.ipv4.ip_forward=1",
            *(f"ip -n {name} address add {address} dev eth0 {_nodad(address)}" for address in addresses),
            *(f"ip -n {name} route add {to} via {via}" for to, via in (routes or {}).items()),
            f"ovs-vsctl --db=unix:{_RUN}/db.sock add-port outside {name} tag={vlan}",
        ]
        self.run("sh", "-ec", "\n".join(commands))

    def set_vlan(self, machine: str, vlan: int) -> None:
        self.run("ovs-vsctl", f"--db=unix:{_RUN}/db.sock", "set", "port", machine, f"tag={vlan}")

    def namespace(self, machine: str) -> Path:
        """Return the file of a machine's network namespace."""
        return Machine(Path(self._directory)).path(f"/run/netns/{machine}")

    def pings(self, machine: str, address: str) -> bool:
        return "1 received" in self.run(
            "ip", "netns", "exec", machine, "ping", "-c1", "-W1", address, check=False
        )

    @contextmanager
    def moves(self) -> Iterator[Counter[str]]:
        """MAC addresses that the physical switch learns on another port meanwhile, and how often."""
        counted = Counter[str]()
        with self.process("bridge", "monitor", "fdb") as monitor:
            assert monitor.stdout is not None
            try:
                until(
                    lambda: self._mark(_FIRST) and select.select([monitor.stdout], [], [], 0.3)[0],
                    "it listens",
                )
                ports = dict(_entries(self.run("bridge", "fdb", "show", "br", SWITCH)))
                yield counted
                self._mark(_LAST)
                for line in monitor.stdout:
                    if _LAST in line:
                        break
                    for mac, port in _entries(line):
                        if ports.setdefault(mac, port) != port:
                            counted[mac] += 1
                            ports[mac] = port
            finally:
                monitor.terminate()

    def _mark(self, mac: str) -> bool:
        """Have the monitor print a line with this MAC address."""
        for action in ("replace", "del"):
            self.run("bridge", "fdb", action, mac, "dev", "uplink1-0", "master", "static")
        return True


def _entries(text: str) -> Iterator[tuple[str, str]]:
    """(MAC address, port) of what was learned, by the lines of bridge(8)."""
    for line in text.splitlines():
        found = re.match(r"([0-9a-f:]{17}) dev (\S+) .*master", line)
        if found and "permanent" not in line:
            yield found[1], found[2]


def _nodad(address: str) -> str:
    return "nodad" if ":" in address else ""
