"""The lab of a soak test, together with everything that the steps and the checks know about it."""

import signal
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from random import Random
from typing import NamedTuple

from tests.support.lab.labs import Lab
from tests.support.soak.documents import HOSTS, MAIN, MEMBERS, SECOND, first_document, from_api
from tests.support.soak.edits import EDITS
from tests.support.soak.generator import Generator
from tests.support.soak.history import History
from tests.support.soak.hosts import Domain, Host, Reply
from tests.support.soak.journal import Journal
from tests.support.soak.places import Places
from tests.support.soak.steps import deal
from tests.support.soak.witness import Witness
from tests.support.soak.writes import Outcome, Write
from tests.support.waiting import PATIENCE, until
from vswitchctl.lab.lab import LABS, UNDERLAY
from vswitchctl.lab.machine import Machine
from vswitchctl.runtime.time_scale import scaled

READ_TIMEOUT = scaled(2.0)
MAX_REQUESTS = 100
"""So many requests can be in progress, which is more than a round sends."""

SUPERVISED = "db", "ovs", "ovsdb"
"""vswitchctl must restart these programs by itself, so their death gets no help from `lab heal`."""


class Fault(NamedTuple):
    """A fault on a host. `kind` is 'kill', 'stop', or a kind of `lab fail`. `program` got the signal."""

    host: str
    kind: str
    program: str = ""


class Site:
    def __init__(self, lab: Lab, journal: Journal, has_libvirt: bool) -> None:
        self.lab, self.journal, self.has_libvirt = lab, journal, has_libvirt
        self.rng = Random(journal.seed)
        self.generate = Generator(self.rng)
        self.edits = deal(
            [one for one in EDITS if has_libvirt or one.name != "toggle_vm_declaration"], self.rng
        )
        self.hosts = {name: Host(lab, name) for name in HOSTS}
        self.histories = {name: History(name, journal) for name in (MAIN, SECOND)}
        self.places = Places(self.histories)
        self.witness = Witness(self.hosts, journal)
        self.faults: list[Fault] = []
        self.has_killed_servers = False
        self.commented: set[str] = set()
        """The next file has a comment before the entities with these names."""
        self.busy_vms: set[str] = set()
        self.abandoned_vms: list[Domain] = []
        """The definitions that VMs have left on a dead host when they were restarted elsewhere."""
        self.vm_addresses: dict[str, tuple[str, int]] = {}
        """The address of each VM at the last check, and the generation of that time."""
        self._has_had_fault = False
        self._newest = {MAIN: (1, first_document(MAIN, has_libvirt)), SECOND: (0, None)}
        self._threads = ThreadPoolExecutor(MAX_REQUESTS)
        self._requests: list[Future] = []

    def close(self) -> None:
        self.witness.close()
        self._threads.shutdown(wait=False)

    @property
    def outside(self) -> Path:
        """Return the network namespace of the physical LAN."""
        return Path(f"/proc/{Machine(LABS / self.lab.name / UNDERLAY).pid}/ns/net")

    @property
    def documents(self) -> dict[str, dict]:
        """Return the topologies that existed at the last check of the history."""
        return {name: history.document for name, history in self.histories.items() if history.document}

    def domains(self) -> list[Domain]:
        return [domain for host in self.hosts.values() for domain in host.domains()]

    def listening(self, names: Sequence[str] = MEMBERS) -> list[Host]:
        """Return the hosts whose daemon runs. It may have lost its database or its network."""
        silent = {fault.host for fault in self.faults if fault.kind == "host" or fault.program == "daemon"}
        return [self.hosts[name] for name in names if name not in silent]

    def unharmed(self, names: Iterable[str] = HOSTS) -> list[Host]:
        return [self.hosts[name] for name in names if all(fault.host != name for fault in self.faults)]

    def newest(self, topology: str) -> tuple[int, dict | None]:
        """Return the newest generation that a member has shown, and its document."""
        host = self.unharmed(MEMBERS)[0]
        entries = host.get(f"/topologies/{topology}/history", READ_TIMEOUT)
        if entries and (number := entries[-1]["generation"]) > self._newest[topology][0]:
            if entries[-1]["kind"] == "destroy":
                self._newest[topology] = number, None
            elif stored := host.get(f"/topologies/{topology}/history/{number}", READ_TIMEOUT):
                self._newest[topology] = number, from_api(stored["topology"])
        return self._newest[topology]

    def rewind(self, topology: str, generation: int) -> None:
        """Forget the generations after `generation`, because a backup has been restored."""
        self.histories[topology].rewind(generation)
        self._newest[topology] = generation, self.histories[topology].document

    def start(self, request: Callable[[], object]) -> Future:
        """Run a request in another thread. `heal` waits for it, and raises its error."""
        self._requests.append(self._threads.submit(request))
        return self._requests[-1]

    def write(self, write: Write, host: Host, send: Callable[[Host], Reply] | None = None) -> Reply:
        """Make a write and record it. `send` replaces the request to the REST API."""
        step = self.journal.step
        reply = self.histories[write.topology].record(write, partial(send or write.send, host))
        result = f"generation {write.generation}" if write.generation else repr(reply.detail[:240])
        self.journal.note(f"  {host.name} answers '{write}' of step {step}: {reply.status}, {result}")
        self.journal.count("writes", write.outcome)
        assert reply.status != 500, f"'{write}' caused an internal error: {reply.body}"
        # The generator gives the two topologies different names and ports, so they never conflict.
        assert reply.status != 409 or "not confirmed yet" in reply.detail, f"'{write}': {reply.body}"
        if not self._has_had_fault:
            assert reply.status != 502, f"'{write}' failed on a healthy site: {reply.body}"
        return reply

    def insist(self, write: Write, host: Host) -> None:
        """Make a valid write, and repeat it while the members elect a leader."""

        def is_acknowledged():
            attempt = replace(write)
            reply = self.write(attempt, host)
            assert not 400 <= reply.status < 500, f"the valid write '{write}' was refused: {reply.body}"
            return attempt.outcome is Outcome.ACKNOWLEDGED

        until(is_acknowledged, f"{host.name} acknowledges '{write}'")
        history = self.histories[write.topology]
        until(lambda: self.newest(write.topology)[0] >= history.acknowledged, f"a member shows '{write}'")

    def break_host(self, host: Host, kind: str, program: str = "", peer: Host | None = None) -> None:
        """Inject a fault that lasts until `heal`. With a `peer`, a cut affects only the path to that host."""
        self.journal.note(f"  fault on {host.name}: {kind} {peer.name if peer else program}")
        if kind in ("host", "link") or program in ("ovs", "ovsdb"):
            self.witness.excuse()
        others = [fault for fault in self.faults if fault != Fault(host.name, "stop", program)]
        self.faults = [*others, Fault(host.name, kind, program)]
        self._has_had_fault = True
        self.has_killed_servers |= kind == "kill" and program in SUPERVISED
        if program == "ovsdb":  # The lab does not know the switch's database server.
            self.lab.run(host.name, "sh", "-c", "kill -KILL $(cat /run/vswitchctl/ovs/ovsdb-server.pid)")
        elif program:
            host.send_signal(program, signal.SIGKILL if kind == "kill" else signal.SIGSTOP)
        else:
            self.lab.ok("fail", kind, host.name, *([peer.name] if peer else []))

    def resume(self, host: Host) -> None:
        """Let the stopped programs of a host continue."""
        stopped = [fault for fault in self.faults if (fault.host, fault.kind) == (host.name, "stop")]
        for fault in stopped:
            host.send_signal(fault.program, signal.SIGCONT)
        self.faults = [fault for fault in self.faults if fault not in stopped]

    def heal(self) -> None:
        """End all faults, and wait for the requests that are in progress."""
        if self.faults:
            self.journal.note("  the faults end")
        for host in self.hosts.values():
            self.resume(host)
        if any(fault.program not in SUPERVISED for fault in self.faults):
            self.lab.ok("heal")
        while self._requests:
            self._requests.pop(0).result(3 * PATIENCE)
        while self.abandoned_vms:
            domain = self.abandoned_vms.pop()
            self.lab.run(domain.host, "virsh", "-q", "undefine", domain.name)
        self.faults, self._has_had_fault = [], False
