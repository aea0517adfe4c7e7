"""Sends packets through the topology of the sFlow guide, and reads their samples from a real collector."""

import itertools
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.installed.sockets import open_socket
from tests.support.scenarios.outsiders import outsider
from tests.support.traffic.sflow_collector import Collector, Sample, collecting
from tests.support.waiting import until

BRIDGE = "br-sampled"
HOST, COLLECTOR = "192.0.2.1", "192.0.2.9"
CLIENT, SERVER = "10.1.0.11", "10.1.0.12"
MANAGEMENT_NIC = "mgmt0"

unused_ports = itertools.count(20000)


def write_topology(directory: Path, **sflow: Any) -> Path:
    """Write the guide's topology with changed sFlow keys, and with two namespaces in the place of VMs.

    Without any key, the topology has no sFlow.
    """
    document = yaml.safe_load(documents.topology("sampled"))
    document["networks"]["web"] = {"subnets": document["networks"]["web"]["subnets"]}
    for name, address in (("web1", CLIENT), ("web2", SERVER)):
        interfaces = {"eth0": {"network": "web", "ip": f"{address}/24"}}
        document["nodes"][name] = {"kind": "namespace", "bridge": BRIDGE, "interfaces": interfaces}
    document["sflow"] = document["sflow"] | sflow if sflow else None
    file = directory / "sampled.yaml"
    file.write_text(yaml.safe_dump(document))
    return file


@contextmanager
def remote_collector() -> Iterator[Collector]:
    """Run a collector behind a NIC of the host. The NIC has no address yet."""
    with (
        outsider("collector", MANAGEMENT_NIC, f"{COLLECTOR}/24"),
        collecting(COLLECTOR, enter=("ip", "netns", "exec", "collector")) as collector,
    ):
        yield collector


def set_host_address(address: str = HOST) -> None:
    run("ip", "-4", "address", "flush", "dev", MANAGEMENT_NIC)
    run("ip", "address", "add", f"{address}/24", "dev", MANAGEMENT_NIC)


def send(port: int, count: int = 1, sender: str = "web1") -> None:
    """Send UDP datagrams to web2, and check that each of them arrives."""
    with (
        open_socket(Path("/run/netns", sender), socket.SOCK_DGRAM) as client,
        open_socket(Path("/run/netns/web2"), socket.SOCK_DGRAM) as server,
    ):
        server.bind((SERVER, port))
        for _ in range(count):
            client.sendto(b"sample", (SERVER, port))
            assert server.recv(100) == b"sample"


def await_sample(collector: Collector, sender: str = "web1") -> Sample:
    """Send packets until the collector has a sample of them. All earlier samples have then arrived too."""
    port = next(unused_ports)
    until(lambda: send(port, 5, sender) or collector.to_port(port), "the collector receives a sample")
    return collector.to_port(port)[0]


def apply_sflow(stack: Stack, directory: Path, **sflow: Any) -> None:
    """Apply sFlow settings, and wait until the agent and the cached datapath flows have their final state."""
    stack.apply(write_topology(directory, **sflow))
    stack.vsctl("wait-until", "sFlow", BRIDGE, "agent!=[]")
    until(
        lambda: len(set(stack.vsctl("get", "Open_vSwitch", ".", "cur_cfg", "next_cfg").split())) == 1,
        "Open vSwitch has applied the settings",
    )
    (control_socket,) = stack.rundir.glob("ovs-vswitchd*.ctl")
    run("ovs-appctl", "-t", str(control_socket), "revalidator/purge")


def check_samples(stack: Stack, directory: Path) -> None:
    """Check that the collector counts the packets correctly, and that removing the key removes the row."""
    with remote_collector() as collector:
        set_host_address()
        apply_sflow(stack, directory, sampling=1)
        await_sample(collector)
        send(7001, 50)
        await_sample(collector)
        assert collector.to_port(7001) == [Sample(HOST, CLIENT, SERVER, 7001, 1)] * 50

        apply_sflow(stack, directory, sampling=5)
        send(7002, 1000)
        await_sample(collector)
        # The estimate has a standard deviation of 63 packets, and the bounds allow for six times as much.
        assert 620 < sum(sample.packets for sample in collector.to_port(7002)) < 1380
        assert {sample.packets for sample in collector.to_port(7002)} == {5}

        stack.apply(write_topology(directory))
        assert stack.vsctl("list", "sFlow") == ""
