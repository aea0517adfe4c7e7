"""Check mirrors on one host, by comparing the frames on the sensors with the frames on the sources."""

import operator
import socket
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.traffic.frames import BROADCAST, EXPERIMENT, ethernet, packet_socket
from tests.support.traffic.pings import pings, until_addressed, until_pinged
from tests.support.waiting import until
from vswitchctl.drivers.unixctl import Unixctl

TOPOLOGY = """
name: watched
tenants: {red: {}, security: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.254, "fd00:1::fe"]}
  db: {tenant: red, subnets: [10.2.0.0/24], gateway: 10.2.0.254}
  span: {tenant: security}
routers: {edge: {tenant: red, networks: [web, db]}}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  br-c: {kind: bridge}
  ids: {kind: namespace, tenant: security, bridge: br-c, interfaces: {eth0: {network: span}}}
NODES
links: [{ends: [br-a, br-b]}, {ends: [br-b, br-c], kind: veth}]
acls:
  pings: [{direction: in, action: allow, protocol: icmp}, {direction: in, action: allow, protocol: icmpv6}]
"""
ENDPOINTS = {
    "web1": ("br-a", "web", '10.1.0.1/24, "fd00:1::1/64"'),
    "web2": ("br-b", "web", '10.1.0.2/24, "fd00:1::2/64"'),
    "near": ("br-a", "web", '10.1.0.3/24, "fd00:1::3/64"'),
    "db1": ("br-c", "db", "10.2.0.4/24"),
}
MACS = {name: f"02:00:00:00:00:0{number}" for number, name in enumerate(ENDPOINTS, 1)}


def write_topology(directory: Path, keys: str = "", **directions: str) -> Path:
    """Write a file that mirrors the named nodes in the given directions. The sources also get `keys`."""
    lines = []
    for name, (bridge, network, addresses) in ENDPOINTS.items():
        interface = f'network: {network}, mac: "{MACS[name]}", ip: [{addresses}]'
        if name in directions:
            interface += (
                f', mirror: {{to: "ids:eth0", direction: {directions[name]}, cross_tenant: true}}{keys}'
            )
        node = f"kind: namespace, tenant: red, bridge: {bridge}, interfaces: {{eth0: {{{interface}}}}}"
        lines.append(f"  {name}: {{{node}}}")
    file = directory / "watched.yaml"
    file.write_text(TOPOLOGY.replace("NODES", "\n".join(lines)))
    return file


def apply_mirrors(stack: Stack, directory: Path, keys: str = "", **directions: str) -> None:
    stack.apply(write_topology(directory, keys, **directions))
    until_addressed("web1", "web2", "near")
    until_pinged("web1", "10.2.0.4", "the bridges forward")
    # Open vSwitch updates its cached flows shortly after a change, and the checks must not see old flows.
    Unixctl(stack.rundir)("revalidator/purge")


class Recording:
    """The frames that a device has sent and received."""

    def __init__(self, device: socket.socket) -> None:
        self._device = device
        self._frames = {"in": Counter[bytes](), "out": Counter[bytes]()}
        device.setblocking(False)

    def send(self, frame: bytes) -> None:
        """Send and record a frame. A packet socket does not receive its own frames."""
        self._device.send(frame)
        self._frames["out"][frame] += 1

    def frames(self, direction: str = "in") -> Counter[bytes]:
        with suppress(BlockingIOError):
            while True:
                frame, address = self._device.recvfrom(65535)
                self._frames["out" if address[2] == socket.PACKET_OUTGOING else "in"][frame] += 1
        return self._frames["in"] + self._frames["out"] if direction == "both" else self._frames[direction]

    def echoes(self, kind: int, min_length: int = 0) -> Counter[int]:
        """Count the received ICMP messages of a type (8 for a request, 0 for a reply) by sequence number."""
        return Counter(
            int.from_bytes(frame[40:42])
            for frame in self.frames().elements()
            if len(frame) >= min_length
            and frame[12:14] == b"\x08\x00"
            and (frame[23], frame[34]) == (socket.IPPROTO_ICMP, kind)
        )


@contextmanager
def recording(*namespaces: str | Path) -> Iterator[list[Recording]]:
    """Record the device eth0 of each namespace, which is given by its name or by its path."""
    with ExitStack() as sockets:
        yield [Recording(sockets.enter_context(packet_socket(str(name), "eth0"))) for name in namespaces]


def _without_background(frames: Counter[bytes]) -> Counter[bytes]:
    """Remove MLD reports and router solicitations, which Linux may send while the recordings start."""
    groups = bytes.fromhex("333300000016"), bytes.fromhex("333300000002")
    return Counter({frame: count for frame, count in frames.items() if not frame.startswith(groups)})


def check_exact_copies(direction: str) -> None:
    """Check that the sensor receives exactly the frames of web1, including the switch's own replies."""
    for name in ENDPOINTS:
        run("ip", "-n", name, "neighbour", "flush", "all")
    with recording("ids", "web1") as (sensor, source):
        source.send(ethernet("02:00:00:00:00:99", BROADCAST, EXPERIMENT, b"port security drops this"))
        source.send(ethernet(MACS["web1"], BROADCAST, EXPERIMENT, b"flooded"))
        assert pings("near", "10.1.0.2")
        for address in (
            "10.1.0.2",
            "10.1.0.3",
            "10.1.0.254",
            "10.2.0.4",
            "fd00:1::2",
            "fd00:1::3",
            "fd00:1::fe",
        ):
            assert pings("web1", address, "-M", "do", "-s", "1452" if ":" in address else "1472")

        def read() -> tuple[Counter[bytes], Counter[bytes]]:
            return _without_background(source.frames(direction)), _without_background(sensor.frames())

        try:
            until(lambda: operator.eq(*read()), "the sensor has each frame of web1 once, and no other frame")
        except AssertionError as error:
            expected, copied = read()
            for label, frames in (("missing", expected - copied), ("extra", copied - expected)):
                error.add_note(f"{label}: {[frame[:90].hex() for frame in frames]}")
            raise
        assert sum(len(frame) == 1514 for frame in sensor.frames()) == (14 if direction == "both" else 7)


def check_no_duplicates() -> None:
    """Check switched, routed and flooded packets while web1, web2 and db1 are mirrored to one sensor."""
    with recording("ids", "web1", "web2", "near") as (sensor, *endpoints):
        senders = dict(zip(("web1", "web2", "near"), endpoints, strict=True))
        floods = {name: ethernet(MACS[name], BROADCAST, EXPERIMENT, b"flooded") for name in senders}
        for name, sender in senders.items():
            sender.send(floods[name])
        assert pings("web1", "10.1.0.2") and pings("web1", "10.2.0.4") and pings("near", "10.1.0.2")
        last = ethernet(MACS["web1"], MACS["web2"], EXPERIMENT, b"last")
        senders["web1"].send(last)
        until(lambda: last in sensor.frames() and sensor.echoes(0).total() >= 3, "the copies arrive")
        assert [sensor.frames()[frame] for frame in floods.values()] == [1, 1, 1]
        assert sensor.echoes(8) == sensor.echoes(0) == {1: 3}


def check_sensor_cannot_send() -> None:
    with recording("ids", *ENDPOINTS) as (sensor, *endpoints):
        for destination in (BROADCAST, *MACS.values()):
            sensor.send(ethernet(MACS["web2"], destination, EXPERIMENT, b"from the sensor"))
        assert pings("db1", "10.1.0.1")
        assert not [frame for end in (sensor, *endpoints) for frame in end.frames() if b"the sensor" in frame]
