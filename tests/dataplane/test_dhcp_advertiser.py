"""The keeper repeats the advertisements unasked, and each client hears only of its own prefix."""

import asyncio
import socket
from collections.abc import Iterator
from ipaddress import IPv6Network
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.traffic import frames
from vswitchctl.drivers.dnsmasq import advertiser
from vswitchctl.drivers.dnsmasq.instance import ADVERTISEMENTS, Instance
from vswitchctl.model.state.advertisements import AdvertisedRouter, client_line
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.ci

ROUTER = AdvertisedRouter("02:00:00:00:00:01", 1800, 1450, ["fd00:1::/48"], ["fd00:1::1"], ["vms.internal"])
PREFIXES = {"52:54:00:00:00:01": "fd00:1:0:1::/64", "52:54:00:00:00:02": "fd00:1:0:2::/64"}
STRANGER = "52:54:00:00:00:03"
ROUTER_ADVERTISEMENT = 134


@pytest.fixture
def wire() -> Iterator[socket.socket]:
    """The other end of the device of a service, whose namespace is `adv`."""
    run("ip", "netns", "add", "adv")
    try:
        run("ip", "-n", "adv", "link", "add", "eth0", "up", "type", "veth", "peer", "name", "wire")
        run("ip", "-n", "adv", "link", "set", "wire", "up")
        with frames.packet_socket("adv", "wire") as opened:
            opened.setblocking(False)
            yield opened
    finally:
        run("ip", "netns", "delete", "adv")


def test_all_clients_stay_in_the_rounds(
    wire: socket.socket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(advertiser, "INTERVAL", (0.05, 0.1))
    monkeypatch.setattr(advertiser, "REPEAT_INTERVAL", 0.01)
    instance = Instance(tmp_path / "adv")
    instance.directory.mkdir()
    lines = [client_line(mac, (prefix,)) for mac, prefix in PREFIXES.items()]
    (instance.directory / ADVERTISEMENTS).write_text(ROUTER.line + "".join(lines))
    heard: dict[str, list[bytes]] = {mac: [] for mac in (*PREFIXES, STRANGER)}

    async def listen() -> None:
        sender = advertiser.Advertiser(instance)
        await sender.follow()
        try:
            wire.send(frames.icmpv6(STRANGER, "33:33:00:00:00:02", "fe80::3", "ff02::2", 133, bytes(4)))
            while min(map(len, heard.values())) <= 2 * advertiser.REPEATS:
                frame = await asyncio.get_running_loop().sock_recv(wire, 2000)
                receiver = frame[:6].hex(":")
                if frame[54] == ROUTER_ADVERTISEMENT and receiver in heard:
                    heard[receiver].append(frame)
        finally:
            await sender.close()

    asyncio.run(asyncio.wait_for(listen(), scaled(20)))
    for mac, received in heard.items():
        for owner, prefix in PREFIXES.items():
            packed = IPv6Network(prefix).network_address.packed
            assert {packed in frame for frame in received} == {mac == owner}
