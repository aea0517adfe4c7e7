"""A guest that joined its network by name migrates with its address, its name, and its connections."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product

import pytest

from tests.support.migration.guests import HYPERVISORS, GuestLab
from tests.support.waiting import until

TALK = """
import socket, sys
talk = socket.create_connection((sys.argv[1], 7), 30)
talk.settimeout(60)
heard = talk.makefile("rb")
for line in sys.stdin.buffer:
    talk.sendall(line)
    print(heard.readline().decode(), end="", flush=True)
"""
"""Has the guest echo each line, by one connection."""

DAEMON = "vswitchctl.cli.main run"


def member(hosts: GuestLab, name: str) -> dict[str, str]:
    """What hv3, where it never is, knows of a guest: its address, and the host that it is on."""
    found = json.loads(hosts.run("hv3", "vswitchctl", "show", "topology", "moving", "--json"))
    node = found["document"]["nodes"].get(name, {})
    ip = [address for interface in node.get("interfaces", {}).values() for address in interface["ip"]]
    return {"ip": ip[0].partition("/")[0], "host": node["host"]} if ip else {}


def answers(hosts: GuestLab, address: str) -> bool:
    """Whether it answers a namespace of the same network, on hv3."""
    return hosts.succeeds("hv3", "ip", "netns", "exec", "client", "ping", "-c1", "-W1", address)


def resolves(hosts: GuestLab, name: str, address: str) -> bool:
    """Whether the guest's name is this address on hv3."""
    asked = ("ip", "netns", "exec", "client", "busybox", "nslookup", f"{name}.named.internal", "10.5.0.254")
    return f"Address: {address}" in hosts.run("hv3", *asked)


@contextmanager
def joined(hosts: GuestLab, name: str, mac: str) -> Iterator[str]:
    """The address of a guest that runs on hv1, and is on no host afterwards."""
    hosts.define("hv1", name, mac, "dhcp", network="named")
    try:
        until(lambda: member(hosts, name), "another host knows it, before it runs")
        address = member(hosts, name)["ip"]
        hosts.boot("hv1", name)
        until(lambda: answers(hosts, address), "it has a lease, and answers another host")
        yield address
    finally:
        for host, verb in product(HYPERVISORS, ("destroy", "undefine")):
            hosts.succeeds(host, "virsh", verb, name)


@contextmanager
def connected(hosts: GuestLab, name: str, address: str) -> Iterator[None]:
    """A connection to the guest that is established before, and works after it has gone to hv2.

    The guest's ACL denies it to open connections: its answers pass as long as conntrack knows this one.
    """
    with hosts.process("hv3", "ip", "netns", "exec", "client", "python3", "-c", TALK, address) as talk:
        echo(talk, "before\n")
        yield
        until(lambda: answers(hosts, address), "it answers from hv2")
        # Before the client sends: its packets would create a new conntrack entry.
        until(lambda: "dport=7)" in hosts.connections("hv2", name, address), "hv2 has its entry")
        echo(talk, "after\n")


def echo(talk: subprocess.Popen[str], line: str) -> None:
    assert talk.stdin is not None and talk.stdout is not None
    print(line, end="", file=talk.stdin, flush=True)
    assert talk.stdout.readline() == line, talk.communicate()[0]


@pytest.mark.ci
@pytest.mark.both_datapaths
def test_it_keeps_its_address_its_name_and_its_connections(hosts: GuestLab) -> None:
    with joined(hosts, "joined", "52:54:00:aa:00:07") as address:
        until(lambda: resolves(hosts, "joined", address), "its name is known there")
        with connected(hosts, "joined", address):
            hosts.migrate("joined", "hv1", "hv2", "--persistent", "--undefinesource")
        until(lambda: member(hosts, "joined") == {"ip": address, "host": "hv2"}, "its new host is known")
        assert resolves(hosts, "joined", address)
        console = hosts.console("hv2", "joined")
        console.run("rm /etc/resolv.conf; killall -USR1 udhcpc")  # to renew, which writes the file anew
        until(lambda: console.succeeds("grep 10.5.0.254 /etc/resolv.conf"), "hv2 has renewed its lease")
        console.close()

        hosts.virsh("hv2", "destroy", "joined")
        assert member(hosts, "joined")["ip"] == address


def test_it_keeps_its_address_when_it_leaves_a_host_whose_daemon_is_stopped(hosts: GuestLab) -> None:
    with joined(hosts, "orphan", "52:54:00:aa:00:09") as address:
        hosts.ok("fail", "daemon", "hv1")
        try:
            hosts.migrate("orphan", "hv1", "hv2", "--persistent", "--undefinesource")
            until(lambda: answers(hosts, address), "it answers from hv2")
        finally:
            hosts.ok("heal")
        until(lambda: not hosts.ported("hv1", "orphan") and hosts.in_sync("hv1"), "hv1 has seen it go")
        assert member(hosts, "orphan") == {"ip": address, "host": "hv2"}
        assert answers(hosts, address)


def test_it_keeps_them_where_it_migrates_faster_than_the_new_daemon_reports_it(hosts: GuestLab) -> None:
    """The domain is undefined on the source host before the destination host reports its arrival."""
    with joined(hosts, "swift", "52:54:00:aa:00:08") as address, connected(hosts, "swift", address):
        hosts.run("hv2", "pkill", "-STOP", "-f", DAEMON)
        try:
            hosts.migrate("swift", "hv1", "hv2", "--persistent", "--undefinesource")
            until(lambda: not hosts.ported("hv1", "swift"), "hv1 has seen it go")
            assert member(hosts, "swift") == {"ip": address, "host": "hv1"}
        finally:
            hosts.run("hv2", "pkill", "-CONT", "-f", DAEMON)
