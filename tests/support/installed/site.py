"""The equipment of the site test, and the checks that its steps share. Every check uses real packets."""

import json
import re
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.hypervisors import configure_libvirt, configure_nic
from tests.support.installed.packages import prepared_package
from tests.support.installed.rack import MANAGEMENT_NIC, Rack
from tests.support.installed.roots import HYPERVISOR, prepared_root
from tests.support.installed.sockets import accept, assert_echoes, connect, listen
from tests.support.installed.vms import Vm, upload_image
from tests.support.waiting import until

# These values are those of shop.yaml.
VLANS = {"web": 101, "db": 102, "wan": 104}
SITE_ROUTER = "198.51.100.1"
WAN_GATEWAY = "198.51.100.2"
NAT_ADDRESS = "198.51.100.10"
FLOATING_IP = "198.51.100.11"
DATABASE_GATEWAY = "10.2.0.1"
DATABASE_ADDRESS = "10.2.0.13"
FORWARDED_PORT = 7007

INTERNET_SERVER = "203.0.113.5"
"""A second address of the site's router. The VMs reach it only by the default route."""

ECHO_PORT = 7
HTTP_PORT = 80
"""The VMs of scripts/guest listen on both ports."""

BLOCKED_TIMEOUT = 3
"""Seconds without a reply after which a connection counts as blocked."""


class Site:
    """Three hypervisors in a rack, with Debian and libvirt but without vswitchctl."""

    def __init__(self, hosts: Hosts, release: int) -> None:
        self.package = prepared_package()
        root = prepared_root(release, HYPERVISOR, self.package)
        self._hosts, self._root = hosts, root
        self.rack = Rack(hosts.boot("rack", root), tuple(VLANS.values()))
        self.outside = self.rack.add_server("outside", VLANS["wan"], f"{SITE_ROUTER}/24", INTERNET_SERVER)
        """The network namespace of the site's router, which stands for everything outside the site."""

        self.reinstall_all_hosts()
        self.web1, self.web2 = Vm("web1", self.hv1), Vm("web2", self.hv1)
        hosts.callback(self.web1.close)
        hosts.callback(self.web2.close)
        self.leases: dict[Vm, str] = {}
        """The address that each VM received first."""

    def reinstall_all_hosts(self) -> None:
        """Boot three hypervisors with new disks. Earlier hypervisors must be powered off."""
        names = "hv1", "hv2", "hv3"
        self.hypervisors = [self._hosts.boot(name, self._root, self.rack.plug_nics) for name in names]
        self.hv1, self.hv2, self.hv3 = self.hypervisors
        self.addresses = {host: f"192.0.2.{number}" for number, host in enumerate(self.hypervisors, 1)}
        for host, address in self.addresses.items():
            configure_nic(host, MANAGEMENT_NIC, f"{address}/24")
            upload_image(host)
        configure_libvirt(self.addresses)
        for host in self.hypervisors:
            host.run("systemctl try-restart libvirtd")  # libvirt reads qemu.conf only when it starts.

    def reinstall_first_host(self) -> None:
        """Replace hv1, which must be powered off, with a host that has a new disk and the same address."""
        address = self.addresses.pop(self.hv1)
        self.hv1 = self.hypervisors[0] = self._hosts.boot("hv1", self._root, self.rack.plug_nics)
        self.addresses[self.hv1] = address
        configure_nic(self.hv1, MANAGEMENT_NIC, f"{address}/24")
        upload_image(self.hv1)
        configure_libvirt({self.hv1: address})
        self.hv1.run("systemctl try-restart libvirtd")  # libvirt reads qemu.conf only when it starts.

    @property
    def database(self) -> Path:
        """The network namespace of the node `pg`."""
        return self.hv3.path("/run/netns/pg")

    def resolve(self, name: str) -> list[str]:
        """Return the IPv4 addresses that the node `pg` receives for a name from its DNS server."""
        reply = self.hv3.call(f"ip netns exec pg busybox nslookup -type=a {name} {DATABASE_GATEWAY}").stdout
        return re.findall(r"^Address: (\S+)$", reply, re.MULTILINE)

    def problems(self) -> list[dict[str, Any]]:
        """Return the problems that `status` reports on hv1."""
        result = self.hv1.call("vswitchctl status --json")
        problems: list[dict[str, Any]] = json.loads(result.stdout)["problems"]
        assert result.returncode == (1 if problems else 0), result
        return problems

    def wait_for_problems(self, *kinds: str) -> list[dict[str, Any]]:
        """Wait until `status` reports problems of exactly these kinds, and return them."""
        problems: list[dict[str, Any]] = []

        def has_the_problems() -> bool:
            problems[:] = self.problems()
            return tuple(problem["kind"] for problem in problems) == kinds

        try:
            until(has_the_problems, f"status reports the problems {kinds}")
        except AssertionError as error:
            error.add_note(f"status reports {problems}")
            raise
        return problems

    def on_each_hypervisor(self, action: Callable[[Host], object]) -> None:
        """Run an action on all hypervisors at the same time."""
        with ThreadPoolExecutor() as threads:
            list(threads.map(action, self.hypervisors))


def connect_from_vm(vm: Vm, server: Path, address: str, port: int) -> socket.socket:
    """Have a VM connect to a server and echo what it receives. Return the server's end of the connection."""
    with listen(server, address, port) as listener:
        vm.run(f"(nc {address} {port} -e cat &)")
        return accept(listener)


def source_address(vm: Vm, server: Path, address: str, port: int) -> str:
    """Exchange data between a VM and a server, and return the client address that the server sees."""
    with connect_from_vm(vm, server, address, port) as connection:
        assert_echoes(connection, f"hello {vm.name}")
        return str(connection.getpeername()[0])


def fetch_vm_name(client: Path, address: str) -> str:
    """Return the page that the web server at an address serves, which is the name of its VM."""
    with connect(client, address, HTTP_PORT) as connection, connection.makefile() as response:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        return response.read().splitlines()[-1]


def assert_only_echo_is_allowed(client: Path, address: str) -> None:
    """Check that a client reaches the echo service of a VM, and does not reach its web server."""
    with connect(client, address, ECHO_PORT) as connection:
        assert_echoes(connection, "the path works before the blocked attempt")
        with pytest.raises(TimeoutError):
            connect(client, address, HTTP_PORT, BLOCKED_TIMEOUT).close()
        assert_echoes(connection, "the path works after the blocked attempt")
