"""The driver reads only the devices of a starting VM, and has the same result as a complete reading."""

from collections.abc import Iterator
from contextlib import closing
from random import Random

import pytest

from tests.support.switch.netlink_host import Host, netlink_host
from vswitchctl.compiler.checksum_detour import build_detour
from vswitchctl.drivers.netlink import reader
from vswitchctl.drivers.netlink.fdb import read_learned_macs
from vswitchctl.model.state.resources import TapSpec


@pytest.fixture
def host() -> Iterator[Host]:
    with netlink_host() as made:
        # Like libvirt's bridges, this one has its own address, which new ports therefore do not change.
        made.ip("link", "add", "virbr9", "up", "address", "02:00:00:00:00:09", "type", "bridge")
        yield made


def start_vm(host: Host, number: int) -> None:
    """Create a TAP device as libvirt does, and plug it through a checksum detour."""
    tap, owner = f"vnet{number}", host.owner(f"links/vm{number}--br0")
    host.ip("tuntap", "add", tap, "mode", "tap")
    host.ip("link", "set", tap, "master", "virbr9")
    host.wanted.taps[tap] = TapSpec(owner, "virbr9")
    host.wanted.veths[owner.text] = build_detour(host.topology, f"vm{number}", "br0", owner, 1500).pair
    host.reconcile()


def test_a_starting_vm_causes_no_reading_of_other_devices(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    start_vm(host, 1)
    before, parse_link, names = set(host.links()), reader.parse_link, set()

    def parse(body: bytes):
        names.add((link := parse_link(body)).name)
        return link

    monkeypatch.setattr(reader, "parse_link", parse)
    start_vm(host, 2)
    assert names == set(host.links()) - before


@pytest.mark.parametrize("seed", range(3))
def test_the_cached_devices_are_those_that_a_new_driver_reads(host: Host, seed: int) -> None:
    random = Random(seed)
    for number in range(5):
        start_vm(host, number)
    for step in range(25):
        device = random.choice(sorted(host.links().keys() - {"lo", "virbr9"}))
        command = random.choice(
            [
                f"ip link set {device} {random.choice(['up', 'down', 'nomaster', 'master virbr9'])}",
                f"ip link set {device} mtu {1400 + step}",
                f"ip link set {device} alias other",
                f"ip address add 192.0.2.{step + 1}/24 dev {device}",
                f"ethtool -K {device} tx {random.choice(['on', 'off'])}",
                f"ip link add a{step} type veth peer name b{step}",
                f"ip link delete {device}",
            ]
        )
        host.host.run(*command.split(), check="ethtool" not in command)  # A TAP device refuses offloads.
        with closing(host.new_driver()) as fresh:
            cached, complete = host.driver.read(), fresh.read()
        # The driver ignores most settings of the devices that it does not own.
        assert (cached.owned, cached.broken) == (complete.owned, complete.broken), command
        assert (cached.devices, cached.taps) == (complete.devices, complete.taps), command


def test_learned_macs_exclude_permanent_entries_and_owned_ports(host: Host) -> None:
    host.ip("link", "add", "left", "up", "master", "virbr9", "type", "veth", "peer", "name", "right")
    host.ip("link", "set", "right", "up")
    host.host.run("bridge", "fdb", "add", "02:00:00:00:00:AA", "dev", "left", "master", "static")
    host.host.run("bridge", "fdb", "add", "02:00:00:00:00:bb", "dev", "left", "master", "permanent")
    with host.host.enter():
        learned, without_left = read_learned_macs(()), read_learned_macs({"left"})
    assert learned["virbr9"]["02:00:00:00:00:aa"] == "left"
    assert "02:00:00:00:00:bb" not in learned["virbr9"]
    assert not without_left
