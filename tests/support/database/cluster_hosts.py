"""Hosts with a member of the intent database each, on loopback addresses of their own."""

import contextlib
import os
import secrets
import signal
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.database.authorities import Authority
from tests.support.paths import short_directory
from tests.support.switch.instances import wait_exit
from vswitchctl.cluster.backups.backup import DatabaseMaintenance
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.settings import Settings


@dataclass(frozen=True)
class Host:
    """`.db` and `.upkeep` are what `vswitchctl db` does here;
    `.kill()`, `.freeze()` and `.thaw()` are for its server.
    """

    settings: Settings
    address: str

    @property
    def db(self) -> Cluster:
        return Cluster(self.settings)

    @property
    def upkeep(self) -> DatabaseMaintenance:
        return DatabaseMaintenance(self.settings)

    @property
    def embedded(self) -> Embedded:
        return Embedded(self.settings)

    @property
    def remote(self) -> str:
        return self.settings.private_intent_remote

    @property
    def ip(self) -> str:
        return self.address.partition(":")[2]

    @property
    def gate(self) -> str:
        return f"{self.address}:6641"

    @property
    def place(self) -> str:
        """As members know it."""
        return f"{self.address}:6643"

    @property
    def file(self) -> Path:
        return self.settings.state_dir / "intent.db"

    @property
    def pid(self) -> int:
        pid = self.embedded.status()["intent"]
        assert pid is not None, f"{self.settings.host} has no server"
        return pid

    def kill(self) -> None:
        """kill -9, as a crash would."""
        pid = self.pid
        os.kill(pid, signal.SIGKILL)
        assert wait_exit(pid, 10)

    def freeze(self) -> None:
        os.kill(self.pid, signal.SIGSTOP)

    def thaw(self) -> None:
        os.kill(self.pid, signal.SIGCONT)

    def end(self) -> None:
        if self.embedded.status()["intent"] is not None:
            self.thaw()
        self.embedded.down()


@contextlib.contextmanager
def hosts(count: int = 3, protocol: str = "tcp", **settings: Any) -> Iterator[list[Host]]:
    """Hosts 'hv1', ... without a database yet. settings: what else each has."""
    net = f"127.{secrets.randbelow(254) + 1}.{secrets.randbelow(254) + 1}"
    with contextlib.ExitStack() as stack:
        made = []
        for number in range(1, count + 1):
            directory = stack.enter_context(short_directory())
            host = Host(
                Settings(
                    run_dir=directory / "r",
                    state_dir=directory / "s",
                    host=f"hv{number}",
                    system_ovs_rundir=directory / "none",
                    **settings,
                ),
                f"{protocol}:{net}.{number}",
            )
            stack.callback(host.end)
            made.append(host)
        yield made


class Site(NamedTuple):
    """Hosts whose database is a cluster by TLS, and the authorities of hosts and of members."""

    members: list[Host]
    hosts: Authority
    database: Authority

    @property
    def gates(self) -> str:
        """Where hosts without a member find the database."""
        return ",".join(member.gate for member in self.members)

    def certify(self, member: Host) -> None:
        """New certificates, where the settings have them."""
        pki = member.settings.pki_dir
        self.hosts.issue(pki, member.settings.host, member.ip)
        self.database.issue(pki / "database", member.settings.host, member.ip)


@contextlib.contextmanager
def site(count: int) -> Iterator[Site]:
    with hosts(count, protocol="ssl") as members:
        made = Site(members, Authority("hosts"), Authority("members"))
        for member in members:
            made.certify(member)
        unite(*members)
        yield made


def unite(first: Host, *others: Host) -> None:
    """One cluster of all; the first one keeps what it has."""
    first.db.init(first.address)
    for other in others:
        other.db.join(other.address, [first.address])
