"""Sends the probes of `expected_traffic` through the lab, and compares their results."""

import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from tests.support.soak.endpoints import Endpoint
from tests.support.soak.expected_traffic import BLOCKED, DELIVERED, PING, ExpectedTraffic, Probe
from tests.support.soak.site import Site
from tests.support.soak.sockets import (
    echo_replies,
    icmp_socket,
    open_socket,
    send_echo,
    sniffed_echo_requests,
    sniffer,
)
from tests.support.waiting import until_no_problems
from vswitchctl.runtime.time_scale import scaled

REPLY_TIMEOUT = scaled(0.7)
POLL_INTERVAL = 0.05
LEAK_TIMEOUT = scaled(0.15)
"""After the last expected reply, a probe that must be blocked has this long to get through."""

SETTLING_TIMEOUT = scaled(6.0)
"""A wrong probe is repeated for this long, because announcements and health checks follow `in-sync`."""

SENSOR = "ids"


def namespace_of(site: Site, end: Endpoint | None) -> Path:
    return site.hosts[end.host].namespace(end.node) if end else site.outside


def check_packets(site: Site, endpoints: Sequence[Endpoint]) -> None:
    """Check all paths between the endpoints and to the outside. `tcp_servers` must be running."""
    probes = list(ExpectedTraffic(endpoints).probes(list(site.documents.values()), site.rng))
    site.journal.count("checks", "probes that must pass", sum(BLOCKED not in one.results for one in probes))
    site.journal.count("checks", "probes that must fail", sum(one.results == {BLOCKED} for one in probes))
    _add_vms_as_neighbours(site, probes)
    is_repetition = False

    def repeat_wrong_probes():
        nonlocal probes, is_repetition
        with ExitStack() as sockets:
            volley = _Volley(site, endpoints, probes, sockets)
            volley.wait(whole_timeout=is_repetition)
            wrong = list(volley.wrong_results())
        probes, is_repetition = [probe for probe, _ in wrong], True
        problems = [f"{probe}: {result}" for probe, result in wrong]
        if problems:
            site.journal.note(f"  {len(problems)} probes are wrong, such as {problems[0]}")
        return problems

    try:
        until_no_problems(repeat_wrong_probes, "the packets agree with the documents", SETTLING_TIMEOUT)
    except AssertionError as error:
        error.add_note(_explain(site, probes[0]))
        raise


def _explain(site: Site, probe: Probe) -> str:
    """Return what the source's host says about a wrong probe."""
    if probe.source is None:
        return ""
    host, node = probe.source.host, probe.source.node
    protocol = () if probe.port == PING else ("--tcp", str(probe.port))
    commands = (
        ("vswitchctl", "trace", node, probe.address, *protocol),
        ("vswitchctl", "conns", node),
        ("ip", "-n", node, "neighbour"),
    )
    return "\n".join(f"{host}$ {' '.join(argv)}\n{site.lab.output(host, *argv)}" for argv in commands)


def _add_vms_as_neighbours(site: Site, probes: Sequence[Probe]) -> None:
    """Give the sources the MAC addresses of the VMs, which cannot reply to ARP."""
    for source, address, _, _, target, _ in probes:
        if source and target and target.vm and target.network == source.network:
            entry = address, "lladdr", target.mac, "dev", "eth0", "nud", "reachable"
            site.lab.run(source.host, "ip", "-n", source.node, "neighbour", "replace", *entry)


class _Volley:
    """Sends probes all at once, and collects their results. A probe's number is its ICMP identifier."""

    def __init__(
        self, site: Site, endpoints: Sequence[Endpoint], probes: Sequence[Probe], sockets: ExitStack
    ):
        # Conntrack would take a ping with the identifier of an earlier volley for an allowed connection.
        self._probes = dict(enumerate(probes, site.rng.randrange(100, 60000)))
        self._results = dict.fromkeys(self._probes, BLOCKED)
        self._mirrored = set[int]()
        sensor = next(end for end in endpoints if end.node == SENSOR)
        self._sensor = sockets.enter_context(sniffer(namespace_of(site, sensor), "eth0"))
        self._taps = {
            end: sockets.enter_context(sniffer(site.hosts[end.host].path("/proc/1/ns/net"), end.tap))
            for end in endpoints
            if end.tap
        }
        self._icmp = {
            source: sockets.enter_context(icmp_socket(namespace_of(site, source)))
            for source in {probe.source for probe in probes}
        }
        self._connections: dict[int, socket.socket] = {}
        for number, probe in self._probes.items():
            if probe.port == PING:
                send_echo(self._icmp[probe.source], probe.address, number)
            else:
                self._connections[number] = sockets.enter_context(
                    open_socket(namespace_of(site, probe.source))
                )
                self._connections[number].connect_ex((probe.address, probe.port))

    def wait(self, *, whole_timeout: bool) -> None:
        deadline = time.monotonic() + REPLY_TIMEOUT
        while time.monotonic() < deadline and (whole_timeout or any(self.wrong_results())):
            time.sleep(POLL_INTERVAL)
            self._collect()
        time.sleep(LEAK_TIMEOUT)
        self._collect()

    def wrong_results(self) -> Iterator[tuple[Probe, str]]:
        for number, probe in self._probes.items():
            if self._results[number] not in probe.results:
                yield probe, f"'{self._results[number]}' instead of {sorted(probe.results)}"
            elif probe.is_mirrored not in (None, number in self._mirrored):
                yield probe, "not mirrored" if probe.is_mirrored else "mirrored without a mirror"

    def _collect(self) -> None:
        self._mirrored.update(sniffed_echo_requests(self._sensor))
        delivered = {number for receiver in self._icmp.values() for number, _ in echo_replies(receiver)}
        for vm, tap in self._taps.items():
            arrived = self._probes.keys() & set(sniffed_echo_requests(tap))
            delivered |= {number for number in arrived if self._probes[number].target is vm}
        self._results |= dict.fromkeys(delivered & self._probes.keys(), DELIVERED)
        for number, connection in self._connections.items():
            with suppress(OSError):  # The connection is still opening, or it was rejected.
                self._results[number] = connection.recv(100).decode() or self._results[number]
