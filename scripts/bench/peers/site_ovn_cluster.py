"""Run the central parts of OVN as a site does: on several hosts, with Raft and TLS.

Each central host has a member of the northbound cluster, a member of the southbound cluster and an
ovn-northd, of which one is active. The arrangement and the ports are those of the clustered example in
ovn-ctl(8), and the certificates are of the same kind as those of vswitchctl's hosts.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from scripts.bench.peers.ovn import SCHEMAS, SECONDS, SOCKETS, Ovn
from vswitchctl.pki import authority
from vswitchctl.pki.directory import Directory

MANAGEMENT = "management"
"""The name of the namespace and of the Linux bridge that connect the hosts."""

ELECTION_TIMER_MS = 10_000
"""With the default of one second, busy servers hold elections.

vswitchctl raises its own timer as the site grows, up to the same value.
"""


class Database(NamedTuple):
    name: str
    client_port: int
    raft_port: int


DATABASES = {"nb": Database("OVN_Northbound", 6641, 6643), "sb": Database("OVN_Southbound", 6642, 6644)}


def _address(host: int) -> str:
    return f"198.18.0.{host}"


class OvnCluster:
    """The management network and the central hosts, which are the first `members` hosts of a site.

    The namespace of each host must be named hv1, hv2 and so on. Closing `stack` stops the cluster.
    """

    def __init__(self, stack: ExitStack, directory: Path, hosts: int, members: int) -> None:
        self._directory = directory
        self._members = range(1, members + 1)
        centrals = [
            Ovn(directory / f"central{number}", ("nsenter", f"--net=/run/netns/hv{number}"))
            for number in self._members
        ]
        self.first = centrals[0]
        """The host that creates both clusters, and is therefore their leader."""
        self._connect_hosts(stack, Ovn(directory), hosts)
        self._issue_certificates(hosts)
        for number, central in zip(self._members, centrals, strict=True):
            stack.callback(central.stop)
            central.directory.mkdir()
            for database in DATABASES:
                self._start_member(central, number, database)
        for number, central in zip(self._members, centrals, strict=True):
            remotes = (f"--ovn{database}-db={self.remote(database)}" for database in DATABASES)
            central.start_daemon("ovn-northd", *remotes, *self.tls_options(number))

    def remote(self, database: str) -> str:
        """Return the addresses at which clients reach the database 'nb' or 'sb'."""
        port = DATABASES[database].client_port
        return ",".join(f"ssl:{_address(number)}:{port}" for number in self._members)

    def tls_options(self, host: int) -> Sequence[str]:
        """Return the options that give a program of OVN or Open vSwitch the certificate of a host."""
        pki = Directory(self._directory / f"pki{host}")
        return f"--private-key={pki.key}", f"--certificate={pki.certificate}", f"--ca-cert={pki.ca}"

    def _connect_hosts(self, stack: ExitStack, outside: Ovn, hosts: int) -> None:
        outside.run("ip", "netns", "add", MANAGEMENT)
        stack.callback(outside.run, "ip", "netns", "delete", MANAGEMENT)
        outside.run("ip", "-n", MANAGEMENT, "link", "add", MANAGEMENT, "up", "type", "bridge")
        for number in range(1, hosts + 1):
            host = f"hv{number}"
            for namespace, command in (
                (MANAGEMENT, f"link add {host} up master {MANAGEMENT} type veth peer name eth0 netns {host}"),
                (host, f"address add {_address(number)}/24 dev eth0"),
                (host, "link set eth0 up"),
                (host, "link set lo up"),
            ):
                outside.run("ip", "-n", namespace, *command.split())

    def _issue_certificates(self, hosts: int) -> None:
        ca = Directory(self._directory / "ca")
        authority.init(ca)
        for number in range(1, hosts + 1):
            issued = authority.issue(ca, f"hv{number}", [_address(number)])
            authority.write_certificate_files(self._directory / f"pki{number}", issued)

    def _start_member(self, central: Ovn, number: int, database: str) -> None:
        """Start a server, and wait until it has joined its cluster."""
        name, client_port, raft_port = DATABASES[database]
        file = f"{central.directory}/{database}.db"
        socket = f"unix:{central.directory}/{SOCKETS[database]}"
        own, first = (f"ssl:{_address(host)}:{raft_port}" for host in (number, 1))
        if number == 1:
            timer = f"--election-timer={ELECTION_TIMER_MS}"
            central.run("ovsdb-tool", timer, "create-cluster", file, SCHEMAS[database], own)
        else:
            central.run("ovsdb-tool", "join-cluster", file, name, own, first)
        central.start_daemon(
            "ovsdb-server",
            f"--unixctl={central.directory}/{database}.ctl",
            f"--remote=p{socket}",
            f"--remote=pssl:{client_port}:{_address(number)}",
            *self.tls_options(number),
            file,
        )
        central.run("ovsdb-client", f"--timeout={SECONDS}", "wait", socket, name, "connected")
