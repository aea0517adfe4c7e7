"""Checks that a VM is reached from machines that, like routers, keep their ARP entries for hours."""

from pathlib import Path as File

from tests.support.commands import run
from tests.support.routine.guest import Guest
from tests.support.routine.judge import RECOVERY_SECONDS
from tests.support.routine.layout import CLOSED_GROUP, ECHO_PORT, HTTP_PORT
from tests.support.soak.sockets import open_socket
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

ARP_SECONDS = 4 * 3600
CONNECT_SECONDS = scaled(0.3)


def keep_arp_entries(namespace: File) -> None:
    """Set both timers, because an announced entry is stale, and Linux would probe it after 5 s (arp(7))."""
    settings = f"base_reachable_time_ms={ARP_SECONDS * 1000}", f"delay_first_probe_time={ARP_SECONDS}"
    run("nsenter", f"--net={namespace}", "sysctl", "-qw", *(f"net.ipv4.neigh.eth0.{one}" for one in settings))


def check_reached(guest: Guest, namespace: File) -> None:
    port = ECHO_PORT if guest.port_group == CLOSED_GROUP else HTTP_PORT
    what = f"{namespace.name} reaches {guest.name} at {guest.address}:{port}"
    until(lambda: connects(namespace, guest.address, port), what, RECOVERY_SECONDS)


def connects(namespace: File, address: str, port: int) -> bool:
    with open_socket(namespace) as client:
        client.settimeout(CONNECT_SECONDS)
        return client.connect_ex((address, port)) == 0
