"""An undeclared machine on a shared LAN and the guests of other networks stay connected in a failover."""

from __future__ import annotations

import socket
from contextlib import ExitStack
from ipaddress import ip_address
from pathlib import Path

from tests.support.lab.nat_site import FIRST, SECOND, SERVER, TOPOLOGY, NatSite, unplugged
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until

SITE = (
    TOPOLOGY.replace(
        "10.2.0.0/24, gateway: 10.2.0.1}", '[10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}'
    )
    .replace(
        "\nnetworks:",
        '\nnetworks:\n  office: {subnets: [10.5.0.0/24, "fd00:5::/64"], gateway: [10.5.0.1, "fd00:5::1"]}',
    )
    .replace("[db]", "[db, office]")
    .replace("db: 102", "db: 102, office: 105")
    .replace("10.2.0.11/24", '[10.2.0.11/24, "fd00:2::11/64"]')
    .replace("10.2.0.12/24", '[10.2.0.12/24, "fd00:2::12/64"]')
)
GUESTS = {SECOND: ("guest", ("10.2.0.11", "fd00:2::11")), FIRST: ("neighbour", ("10.2.0.12", "fd00:2::12"))}
NAS = ("10.5.0.50", "fd00:5::50")


def connect(
    stack: ExitStack, client: Path, server: Path, address: str
) -> tuple[socket.socket, socket.socket]:
    family = socket.AF_INET if ip_address(address).version == 4 else socket.AF_INET6
    listener = stack.enter_context(socket_in(str(server), family, socket.SOCK_STREAM))
    listener.bind((address, 0))
    listener.listen()
    opened = stack.enter_context(socket_in(str(client), family, socket.SOCK_STREAM))
    opened.connect(listener.getsockname())
    accepted = stack.enter_context(listener.accept()[0])
    accepted.settimeout(opened.gettimeout())
    return opened, accepted


def test_connections_in_both_directions_survive_a_failover(tmp_path: Path) -> None:
    with NatSite(tmp_path, SITE).running() as lab, ExitStack() as stack:
        lab.connect_router()
        routes = {"0.0.0.0/0": "10.5.0.1", "::/0": "fd00:5::1"}
        lab.site.machine("nas", 105, f"{NAS[0]}/24", f"{NAS[1]}/64", routes=routes)
        until(lambda: len(lab.active_hosts("office")) == 1, "one host has the gateway")
        (active,) = lab.active_hosts("office")
        standby = FIRST if active == SECOND else SECOND
        name, addresses = GUESTS[standby]
        guest = lab.machine(standby).path(f"/run/netns/{name}")
        nas = lab.site.namespace("nas")
        pairs = [connect(stack, guest, nas, address) for address in NAS]
        pairs += [connect(stack, nas, guest, address) for address in addresses]
        connect(stack, nas, lab.site.namespace("router"), SERVER)
        with unplugged(lab, f"uplink{active[-1]}-0"):
            for opened, accepted in pairs:
                for sender, receiver in ((opened, accepted), (accepted, opened)):
                    sender.sendall(b".")
                    assert receiver.recv(1) == b"."
            assert lab.is_active(standby, "office")
