"""A mirror to a sensor on another host follows live migrations of the source and of the sensor."""

import json
import socket
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import product
from pathlib import Path
from threading import Event

import pytest
import yaml
from os_ken.lib.packet import icmp

from tests.support.migration.guests import HYPERVISORS, GuestLab
from tests.support.migration.traffic import add_ipv6_address, console
from tests.support.scenarios.mirrors import recording
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until

pytestmark = pytest.mark.usefixtures("at_home")

DB_ADDRESS, SENSOR_MAC = "10.1.0.10", "52:54:00:aa:00:71"
FULL_SIZE = 1450 - 28
"""The ICMP payload that fills the MTU of the tunnels."""


@pytest.fixture(scope="module")
def lab(hosts: GuestLab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[GuestLab]:
    """Mirror the VM `db` and a port group to the namespace `ids`, and `peer` to the VM `watcher`."""
    document = yaml.safe_load(hosts.file.read_text())
    networks, nodes = document["networks"], document["nodes"]
    networks |= {"span": {"tenant": "red"}, "span2": {"tenant": "red"}}
    networks["named"]["mtu"] = 1450
    networks["named"]["portgroups"]["default"]["mirror"] = {"to": "ids:eth0"}
    nodes["db"]["interfaces"]["52:54:00:aa:00:01"]["mirror"] = {"to": "ids:eth0"}
    nodes["peer"]["interfaces"]["eth0"]["mirror"] = {"to": f"watcher:{SENSOR_MAC}"}
    nodes |= yaml.safe_load(f"""
    ids: {{kind: namespace, tenant: red, movable: true, interfaces: {{eth0: {{network: span}}}}}}
    watcher: {{kind: vm, tenant: red, domain: watcher, interfaces: {{"{SENSOR_MAC}": {{network: span2}}}}}}
    """)
    document["links"] += [{"ends": ["ids:eth0", "br-3"]}, {"ends": [f"watcher:{SENSOR_MAC}", "br-1"]}]
    file = tmp_path_factory.mktemp("mirrors") / "hosts.yaml"
    file.write_text(yaml.safe_dump(document, sort_keys=False))
    with console(hosts, "db") as guest:
        add_ipv6_address(guest)  # Otherwise `verify` fails once the VM no longer counts as booting.
    try:
        hosts.define("hv1", "watcher", SENSOR_MAC, "10.9.0.1/24")
        hosts.boot("hv1", "watcher")
        hosts.run("hv1", "vswitchctl", "apply", str(file), "--yes")
        yield hosts
    finally:
        for host, verb, name in product(HYPERVISORS, ("destroy", "undefine"), ("watcher", "joiner")):
            hosts.succeeds(host, "virsh", verb, name)
        hosts.run("hv1", "vswitchctl", "apply", str(hosts.file), "--yes")


def namespace(lab: GuestLab, name: str, host: str = "hv3") -> Path:
    return lab.machine(host).path(f"/run/netns/{name}")


def ping(lab: GuestLab, client: str, address: str, count: int, size: int = FULL_SIZE) -> bool:
    options = f"-c{count}", "-i0.01", "-W1", "-Mdo", f"-s{size}"
    return lab.succeeds("hv3", "ip", "netns", "exec", client, "ping", *options, address)


@contextmanager
def pinging(client: Path, address: str) -> Iterator[None]:
    """Send a small echo request every 20 ms during the block."""
    stop = Event()

    def send() -> None:
        for number in range(1, 1 << 16):
            sender.sendto(icmp.icmp(data=icmp.echo(7, number, b"mirror")).serialize(b"", None), (address, 0))
            if stop.wait(0.02):
                return

    with (
        socket_in(str(client), socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as sender,
        ThreadPoolExecutor(1) as thread,
    ):
        sending = thread.submit(send)
        try:
            yield
        finally:
            stop.set()
            sending.result()


def assert_every_packet_is_copied(lab: GuestLab, client: str, address: str, sensor_host: str = "hv3") -> None:
    with recording(namespace(lab, "ids", sensor_host)) as (sensor,):
        until(lambda: ping(lab, client, address, 1, size=56) and sensor.echoes(0), "the mirror has started")
    with recording(namespace(lab, "ids", sensor_host)) as (sensor,):
        ping(lab, client, address, 30)
        until(lambda: 30 in sensor.echoes(0, FULL_SIZE), "the copy of the last reply arrives")
        assert sensor.echoes(8, FULL_SIZE) == sensor.echoes(0, FULL_SIZE) == Counter(range(1, 31))


def mirror_faults(lab: GuestLab) -> str:
    problems = json.loads(lab.on("hv1", "vswitchctl", "status", "--json").stdout)["problems"]
    return "\n".join(problem["reason"] for problem in problems if problem["kind"] == "mirror")


def test_every_packet_arrives_before_and_after_the_source_migrates(lab: GuestLab) -> None:
    assert_every_packet_is_copied(lab, "peer", DB_ADDRESS)
    with recording(namespace(lab, "ids"), namespace(lab, "peer")) as (sensor, peer):
        with pinging(namespace(lab, "peer"), DB_ADDRESS):
            lab.migrate("db", "hv1", "hv2")
            until(lambda: not lab.ported("hv1", "db"), "the old port is deleted")
            replies = len(peer.echoes(0))
            until(lambda: len(peer.echoes(0)) > replies + 10, "the VM replies from its new host")
        # Duplicates are checked here, but not losses: the userspace datapath can drop any tunnel packet
        # while a TAP device is created or deleted (`features/tunnels/__init__.py`).
        assert set(sensor.echoes(8).values()) == set(sensor.echoes(0).values()) == {1}
    assert_every_packet_is_copied(lab, "peer", DB_ADDRESS)
    until(lambda: not mirror_faults(lab), "the mirrors are healthy")
    lab.run("hv3", "vswitchctl", "verify", "moving")


def test_a_port_group_is_mirrored_to_a_sensor_that_moves(lab: GuestLab) -> None:
    def read_addresses() -> list[str]:
        node = lab.api("hv3", "/topologies/moving")["document"]["nodes"].get("joiner", {})
        return [text.partition("/")[0] for nic in node.get("interfaces", {}).values() for text in nic["ip"]]

    lab.define("hv1", "joiner", "52:54:00:aa:00:72", "dhcp", network="named")
    until(read_addresses, "the VM has joined its network")
    lab.boot("hv1", "joiner")
    (address,) = read_addresses()
    assert_every_packet_is_copied(lab, "client", address)
    for source, target in (("hv3", "hv1"), ("hv1", "hv3")):
        lab.run(source, "vswitchctl", "migrate", "ids", "--to", target)
        until(lambda: lab.in_sync("hv1") and lab.in_sync("hv3"), "the sensor has moved")
        assert_every_packet_is_copied(lab, "client", address, target)


def test_a_sensor_vm_migrates_and_its_pause_is_reported(lab: GuestLab) -> None:
    counter = "$(cat /sys/class/net/eth0/statistics/rx_bytes)"

    def assert_vm_receives_copies(host: str) -> None:
        console = lab.console(host, "watcher")
        try:
            assert console.succeeds(f"ip link set eth0 promisc on; before={counter}")
            ping(lab, "peer", DB_ADDRESS, 10)
            has_all = f"test {counter} -ge $((before + {20 * 1464}))"
            until(lambda: console.succeeds(has_all), "the VM has received 20 full-size frames")
        finally:
            console.close()

    assert_vm_receives_copies("hv1")
    lab.migrate("watcher", "hv1", "hv2")
    until(lambda: not lab.ported("hv1", "watcher") and not mirror_faults(lab), "the migration has ended")
    assert_vm_receives_copies("hv2")
    lab.virsh("hv2", "suspend", "watcher")
    until(lambda: "because its VM is paused" in mirror_faults(lab), "status reports the paused sensor")
    assert_every_packet_is_copied(lab, "peer", DB_ADDRESS)


def test_a_sensor_that_is_cut_off_is_reported_and_the_source_keeps_working(lab: GuestLab) -> None:
    lab.ok("fail", "link", "hv3")
    try:
        until(lambda: "to bridge br-3 is down" in mirror_faults(lab), "status reports the broken path")
        from_gate = "ip", "netns", "exec", "gate", "ping", "-c1", "-W1", DB_ADDRESS
        until(lambda: any(lab.succeeds(host, *from_gate) for host in HYPERVISORS), "the source replies")
    finally:
        lab.ok("heal")

    def has_recovered() -> bool:
        problems = json.loads(lab.on("hv1", "vswitchctl", "status", "--json").stdout)["problems"]
        return not any(problem["kind"] == "tunnel" or "tunnel" in problem["reason"] for problem in problems)

    until(has_recovered, "all tunnels are up")
    assert_every_packet_is_copied(lab, "peer", DB_ADDRESS)
