"""Migrates VMs under traffic, and collects the observations of their peers and of QEMU."""

import json
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import libvirt
import libvirt_qemu

from scripts.bench.helpers.usage import cpu_seconds, processes_beside
from tests.support.migration.guests import GuestLab
from tests.support.vms.console import Console
from vswitchctl.drivers.libvirt import events
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.lab.libvirt import SOCKET

HERE = Path(__file__).parent
PEER = "hv3"
ADDRESS = "10.1.0.10"
PROBE_MS = 1.0
"""The interval of the pings, which is the shortest gap that can be measured."""

CONTROL = frozenset({"python", "vswitchctl", "ovsdb-server"})
"""The process names of a host's daemon and databases."""

PATIENCE = 30.0
"""The timeout in seconds for anything that must happen."""


class Way(NamedTuple):
    """The way in which a VM is connected.

    `peer` is the namespace that talks to the VM. libvirt plugs the VM into `bridge`, which is empty if
    vswitchctl plugs it. With `carried`, the transferred connections are kept, and with `translated`, the VM
    also has connections through NAT. With `encrypted`, its memory travels in libvirt's TLS connection.
    """

    domain: str
    mac: str
    peer: str
    bridge: str = ""
    carried: bool = True
    translated: bool = False
    encrypted: bool = False


@dataclass(frozen=True)
class Move:
    """The results of one migration. Times are in milliseconds, and a packet counts when it was sent.

    copying     The time until the VM paused.
    pause       The time from QEMU's STOP on the source until its RESUME on the destination.
    gap         The time from the VM's last packet on the source until its first on the destination.
    redirected  The time from STOP until that first packet.
    lost        The packets that got no reply, from before the migration until the connections have resumed.
    lost_paused Those of them that were sent during the pause.
    duplicates  The replies that arrived more than once.
    survived    The kinds of connection that work again in the time that TCP needs for a retransmission.
    late        The kinds that work only after that. It is None for a setup that is known to lose connections.
    control     The CPU time of the daemons and databases of all hosts during the pause.
    """

    copying: float
    pause: float
    control: float
    gap: float
    redirected: float
    lost: int
    lost_paused: int
    duplicates: int
    survived: tuple[str, ...]
    late: tuple[str, ...] | None
    opened: tuple[str, ...]

    @property
    def added(self) -> float:
        """Return what the network adds to the pause. A packet may wait for a paused VM."""
        return max(0.0, self.gap - self.pause)


class Pauses:
    """Records when QEMU stops and resumes VMs, on its own clock.

    With `forgetful`, a host's switch forgets all connections as soon as a VM resumes there.
    """

    def __init__(self, lab: GuestLab, hosts: Sequence[str]) -> None:
        events.ensure_running()
        self.forgetful = False
        self._changed = threading.Condition()
        self._seen: dict[tuple[str, str], float] = {}
        self._spent: dict[str, float] = {}
        machines = (host.pid or 0 for host in lab.view().hosts)
        self._control = [pid for machine in machines for pid in processes_beside(machine, CONTROL)]
        self._switches = {host: Unixctl(lab.machine(host).path("/run/vswitchctl/ovs")) for host in hosts}
        self._connections = [self._follow(lab, host) for host in hosts]

    def _follow(self, lab: GuestLab, host: str) -> Any:
        socket = lab.machine(host).path(SOCKET)
        connection = libvirt.open(f"qemu+unix:///system?socket={socket}")
        for event in ("STOP", "RESUME"):
            libvirt_qemu.qemuMonitorEventRegister(connection, None, event, self._note, host)
        return connection

    def _note(self, _: Any, __: Any, event: str, seconds: int, micros: int, ___: str, host: str) -> None:
        self._spent[event] = cpu_seconds(*self._control)
        if self.forgetful and event == "RESUME":
            self.forget(host)
        with self._changed:
            self._seen[host, event] = seconds + micros / 1e6
            self._changed.notify_all()

    @property
    def control(self) -> float:
        """Return the CPU seconds of all hosts' daemons and databases during the last pause."""
        return self._spent["RESUME"] - self._spent["STOP"]

    def forget(self, host: str) -> None:
        """Delete all connections from a host's switch."""
        self._switches[host]("dpctl/flush-conntrack")

    def wait(self, host: str, event: str, since: float) -> float:
        """Wait for an event that is later than `since`, and return its time."""
        with self._changed:
            if not self._changed.wait_for(lambda: self._seen.get((host, event), 0) > since, PATIENCE):
                sys.exit(f"bench/migration: QEMU on {host} did not tell of {event}")
            return self._seen[host, event]

    def __enter__(self) -> Pauses:
        return self

    def __exit__(self, *_: object) -> None:
        for connection in self._connections:
            connection.close()


@contextmanager
def at_peer(lab: GuestLab, namespace: str, program: str, *arguments: str) -> Iterator[subprocess.Popen[str]]:
    """Run a program of this folder in a namespace, and yield it when it is ready."""
    argv = ("ip", "netns", "exec", namespace, sys.executable, str(HERE / program), *arguments)
    with lab.process(PEER, *argv) as process:
        try:
            said = process.stdout.readline() if process.stdout else ""
            if said != "ready\n":
                sys.exit(f"bench/migration: {program} in {namespace}: {said}")
            yield process
        finally:
            process.terminate()


OPENINGS = 3
KINDS = ("tcp4", "tcp6", "udp4", "udp6")
TRANSLATED = ("floating", "source", "forward")
"""The connections through a floating IP, source NAT and a port forward."""


class Connections:
    """TCP and UDP connections over IPv4 and IPv6, which a VM opens and on which only its peer sends.

    The UDP sockets belong to the VM's syslogd, which leaves the received packets unread.
    """

    OPEN = (
        """
ip address add fd00:1::10/64 dev eth0 2>/dev/null
while ip -6 address show dev eth0 | grep -q tentative; do usleep 20000; done
until ping -c1 -W1 10.1.0.3 && ping6 -c1 -W1 fd00:1::3; do usleep 100000; done >/dev/null 2>&1
killall tail nc syslogd 2>/dev/null; while pidof nc syslogd; do usleep 20000; done >/dev/null; rm -f /dev/log
tail -f /dev/null | nc 10.1.0.3 5000 >/tmp/tcp4 &
tail -f /dev/null | nc fd00:1::3 5000 >/tmp/tcp6 &
syslogd -R 10.1.0.3:5001 -R [fd00:1::3]:5001
while [ ! -e /dev/log ]; do usleep 20000; done; logger opened
""".strip()
        .replace("\n", "; ")
        .replace("&;", "&")
    )
    TRANSLATE = (
        """
ip address add 10.1.0.11/24 dev eth0 2>/dev/null
ip route replace default via 10.1.0.1 src 10.1.0.10
ip route replace 203.0.113.2 via 10.1.0.1 src 10.1.0.11
until ping -c1 -W1 203.0.113.1 && ping -c1 -W1 203.0.113.2; do usleep 100000; done >/dev/null 2>&1
tail -f /dev/null | nc 203.0.113.1 5000 >/tmp/floating &
tail -f /dev/null | nc 203.0.113.2 5000 >/tmp/source &
tail -f /dev/null | nc -l -p 8080 >/tmp/forward &
usleep 100000
""".strip()
        .replace("\n", "; ")
        .replace("&;", "&")
    )
    COUNT = "wc -c </tmp/tcp4; wc -c </tmp/tcp6; for i in udp udp6; do tail -n +2 /proc/net/$i; echo =; done"

    def __init__(self, lab: GuestLab, domain: str, *, translated: bool) -> None:
        self._lab = lab
        self._domain = domain
        self.kinds = (*KINDS, *(TRANSLATED if translated else ()))

    def open(self, host: str) -> None:
        """Open the connections, and retry lost ones, because a new port's conntrack zone may be flushed."""
        for _ in range(OPENINGS):
            with closing(self._lab.console(host, self._domain)) as console:
                console.run(self.OPEN)
                if len(self.kinds) > len(KINDS):
                    console.run(self.TRANSLATE)
            alive = self.alive(host, PATIENCE / OPENINGS)
            if len(alive) == len(self.kinds):
                return
        sys.exit(f"bench/migration: of its connections, {self._domain} opened only {alive}")

    def alive(self, host: str, seconds: float) -> list[str]:
        """Return the connections on which something arrives within this time."""
        with closing(self._lab.console(host, self._domain)) as console:
            first = self._counts(console)
            end = time.monotonic() + seconds  # On a busy machine, the first count can take seconds.
            while True:
                counts = zip(self.kinds, self._counts(console), first, strict=True)
                alive = [kind for kind, now, before in counts if now > before]
                if len(alive) == len(self.kinds) or time.monotonic() > end:
                    return alive

    def find_late(self, host: str, prompt: tuple[str, ...]) -> tuple[str, ...]:
        """Wait for the connections that have not resumed promptly, and return those that still do."""
        if prompt == self.kinds:
            return ()
        return tuple(kind for kind in self.alive(host, PATIENCE) if kind not in prompt)

    def _counts(self, console: Console) -> list[int]:
        """Return the received bytes of TCP, and the queued and dropped data of UDP. See proc(5)."""
        text = console.run(self.COUNT)[1]
        tcp4, tcp6, udp = text.split("\n", 2)
        found = [int(tcp4), int(tcp6), *map(_waiting, udp.split("=")[:2])]
        if len(self.kinds) > len(KINDS):
            found += map(
                int, console.run(f"for i in {' '.join(TRANSLATED)}; do wc -c </tmp/$i; done")[1].split()
            )
        return found


def _waiting(sockets: str) -> int:
    rows = [line.split() for line in sockets.splitlines() if line.strip()]
    return sum(int(row[4].partition(":")[2], 16) + int(row[12]) for row in rows)


def moved(lab: GuestLab, pauses: Pauses, way: Way, source: str, target: str) -> Move:
    """Migrate the VM of a setup, and measure the effect on its traffic."""
    connections = Connections(lab, way.domain, translated=way.translated)
    connections.open(source)
    with at_peer(lab, way.peer, "probes.py", ADDRESS) as probes:
        pauses.forgetful = not way.carried
        began = time.time()
        migrate = lab.migrate_encrypted if way.encrypted else lab.migrate
        migrate(way.domain, source, target)
        if not way.carried:
            pauses.forget(target)  # Some connections may have arrived after the VM resumed.
        stopped = pauses.wait(source, "STOP", began)
        resumed = pauses.wait(target, "RESUME", began)
        # TCP doubles its timeout, so it retransmits within the length of the gap (RFC 6298, section 5.5).
        survived = tuple(connections.alive(target, 2 + 3 * (resumed - stopped)))
        probes.send_signal(signal.SIGTERM)
        said = json.loads(probes.stdout.read() if probes.stdout else "")
    late = connections.find_late(target, survived) if way.carried and not way.bridge else None
    sent = said["sent"]
    answered = Counter(number for number, _ in said["answers"])
    got = [sent[number] / 1e9 for number in sorted(answered)]
    first = next(when for when in got if when > stopped)
    lost = [sent[number] / 1e9 for number in range(max(answered)) if number not in answered]
    return Move(
        copying=(stopped - began) * 1e3,
        pause=(resumed - stopped) * 1e3,
        control=pauses.control * 1e3,
        gap=(first - max(when for when in got if when <= stopped)) * 1e3 - PROBE_MS,
        redirected=(first - stopped) * 1e3,
        lost=len(lost),
        lost_paused=sum(stopped < when <= resumed for when in lost),
        duplicates=answered.total() - len(answered),
        survived=survived,
        late=late,
        opened=connections.kinds,
    )
