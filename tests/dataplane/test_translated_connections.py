"""Connections translated by NAT go on in another conntrack table, with the same outer address and port."""

import contextlib
import socket
from collections.abc import Callable, Iterator

import pytest

from tests.support.switch.instances import HostNamespace, Ovs
from tests.support.traffic.silent_ends import Stream, opened
from vswitchctl.drivers.conntrack.select import find_missing_connections, select_transferable
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.unixctl import Unixctl

pytestmark = pytest.mark.ci

FORMER, NEXT = 7, 8
"""Conntrack zones: each is as the table of another host."""

INSIDE, OUTSIDE = ("10.1.0.2", "fd00:1::2"), ("192.0.2.9", "2001:db8::9")
SOURCE = ("192.0.2.1", "2001:db8::1")


def flows(zone: int) -> str:
    """Source NAT to a few ports, and a port forward. As the pipeline, it lets pass what is invalid, too."""
    found = ["table=0,priority=0 actions=drop\ntable=1,priority=9,ct_state=-new actions=goto_table:2"]
    texts = (INSIDE[0], SOURCE[0]), tuple(f"[{ip}]" for ip in (INSIDE[1], SOURCE[1]))
    for ip, (inside, source) in zip(("ip", "ipv6"), texts, strict=True):
        outer, inner = (f"{one}:{ports}" for one, ports in ((source, "40000-40009"), (inside, "8080")))
        found += [
            f"table=0,{ip} actions=ct(nat,zone={zone},table=1)",
            f"table=1,{ip},in_port=1 actions=ct(commit,zone={zone},nat(src={outer})),goto_table:2",
            f"table=1,{ip},in_port=2 actions=ct(commit,zone={zone},nat(dst={inner})),goto_table:2",
        ]
    return "\n".join([*found, "table=2,in_port=1 actions=output:2", "table=2,in_port=2 actions=output:1"])


class Gateway:
    """A bridge between an inner and an outer machine. `use` has it translate by another table."""

    def __init__(self, ovs: Ovs, inside: HostNamespace, outside: HostNamespace) -> None:
        self.ovs, self.inside, self.outside = ovs, inside, outside
        self.driver = OpenFlowDriver(ovs.rundir)
        self.driver.connect(["br0"])
        self.conntrack = Conntrack("netdev", "br0", self.driver, Unixctl(ovs.rundir))

    def use(self, zone: int) -> None:
        path = self.ovs.rundir / "flows"
        path.write_text(flows(zone))
        self.ovs.ofctl("--bundle", "replace-flows", "br0", str(path))


def _plug(
    ovs: Ovs, machine: HostNamespace, number: int, own: tuple[str, ...], others: tuple[str, ...]
) -> None:
    """Attach it to port `number`, and have it send to the others without asking for their MACs."""
    port, end = f"port{number}", ("type", "veth", "peer", "name", f"port{number}", "netns", ovs.host.name)
    machine.run("ip", "link", "add", "eth0", "address", f"02:00:00:00:00:0{number}", *end)
    machine.run("ethtool", "-K", "eth0", "tx", "off")
    machine.run("ip", "link", "set", "eth0", "up")
    ovs.host.run("ip", "link", "set", port, "up")
    ovs.vsctl("add-port", "br0", port, "--", "set", "interface", port, f"ofport_request={number}")
    for ip in own:
        machine.run("ip", "address", "add", ip, "dev", "eth0", *(["nodad"] if ":" in ip else []))
    for ip in others:
        machine.run("ip", "route", "add", ip, "dev", "eth0")
        machine.run("ip", "neigh", "add", ip, "lladdr", f"02:00:00:00:00:0{3 - number}", "dev", "eth0")


@pytest.fixture
def gateway(make_ovs: Callable[..., Ovs], make_host_ns: Callable[[], HostNamespace]) -> Iterator[Gateway]:
    ovs = make_ovs()
    ovs.vsctl("add-br", "br0", "--", "set", "bridge", "br0", "fail_mode=secure", "datapath_type=netdev")
    inside, outside = make_host_ns(), make_host_ns()
    _plug(ovs, inside, 1, INSIDE, (*OUTSIDE, *SOURCE))
    _plug(ovs, outside, 2, OUTSIDE, SOURCE)
    made = Gateway(ovs, inside, outside)
    try:
        yield made
    finally:
        made.driver.close()


@contextlib.contextmanager
def streams(at: Gateway) -> Iterator[list[Stream]]:
    with contextlib.ExitStack() as stack:
        found = []
        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
            for ip in OUTSIDE:
                found.append(opened(kind, at.inside, at.outside, ip, 9000))
                stack.callback(found[-1].close)
        yield found


def test_translated_connections_go_on_by_the_next_table(gateway: Gateway) -> None:
    gateway.use(FORMER)
    with streams(gateway) as running:
        for stream in running:
            stream.flows()
        carried = select_transferable(gateway.conntrack.read(FORMER))
        assert {one.translated for one in carried.connections} == {("src",)}
        assert {one.reply.destination_port // 10 for one in carried.connections} == {4000}
        assert not gateway.conntrack.inject(NEXT, carried.connections)
        assert find_missing_connections(carried.connections, gateway.conntrack.read(NEXT)) == ()
        gateway.use(NEXT)
        for stream in running:
            stream.flows()
            stream.speak()
            stream.flows()
