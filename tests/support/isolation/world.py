"""Sets up the hosts and the external machines of an example, and reads their addresses from the kernel."""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

from pyroute2 import netns

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.datapaths import has_kernel_datapath
from tests.support.isolation.generator import TOPOLOGY_NAME, underlay_hosts
from tests.support.isolation.model import HOST_NUMBER, Address, Example, Network, Station
from tests.support.lab.labs import Lab
from tests.support.waiting import until
from vswitchctl.lab.lab import LABS, UNDERLAY
from vswitchctl.lab.machine import Machine

MANAGEMENT_DEVICE = "site0"
"""Each host has a management LAN behind this device. The topology file does not mention that LAN."""

PERMISSIVE_HOST = {
    "ipv4/ip_forward": "1",
    "ipv4/conf/all/rp_filter": "0",
    "ipv4/conf/default/rp_filter": "0",
    "ipv6/conf/all/forwarding": "1",
    "ipv6/conf/default/accept_ra": "2",  # The value 2 accepts router advertisements despite forwarding.
}

CLOSED_DEVICE = {
    "ipv4/conf/{}/rp_filter": "1",
    "ipv4/conf/{}/arp_ignore": "8",
    "ipv6/conf/{}/disable_ipv6": "1",
}
"""These settings keep the host's IP stack away from a device that has no address."""


@dataclass(frozen=True)
class Namespace:
    """A network namespace, which is identified by its file."""

    file: Path

    def call[Result](self, function: Callable[[], Result]) -> Result:
        """Call the function in a thread that enters the namespace and ends afterwards."""

        def enter_and_call() -> Result:
            with self.file.open() as file:
                netns.setns(file.fileno())
            return function()

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(enter_and_call).result()

    def run(self, *argv: str) -> str:
        return run("nsenter", f"--net={self.file}", *argv)

    def devices(self) -> list[dict[str, Any]]:
        """Return what `ip address` reports about each device except the loopback device."""
        devices = json.loads(self.run("ip", "-json", "-details", "address"))
        return [device for device in devices if device["ifname"] != "lo"]

    def set_sysctls(self, settings: Mapping[str, str]) -> dict[str, str]:
        """Write settings below /proc/sys/net, and return their former values."""

        def write() -> dict[str, str]:
            former = {name: Path("/proc/sys/net", name).read_text() for name in settings}
            for name, value in settings.items():
                Path("/proc/sys/net", name).write_text(value)
            return former

        return self.call(write)


@dataclass(frozen=True)
class Host:
    """A host with a running daemon. `root` is its root directory, and `run` runs a command on the host."""

    name: str
    namespace: Namespace
    root: Path
    run: Callable[..., str]
    cli: Callable[..., str]
    api_socket: Path

    def named_namespace(self, name: str) -> Namespace:
        return Namespace(self.root / "run/netns" / name)


@dataclass(frozen=True)
class Service:
    """The DHCP and DNS service of a network on one bridge."""

    name: str
    host: str
    namespace: Namespace
    network: Network


@dataclass
class World:
    """The hosts on which examples run. `underlay` is the namespace that joins several hosts."""

    hosts: dict[str, Host]
    underlay: Namespace | None = None
    management_stations: dict[str, Station] = field(init=False)

    def __post_init__(self) -> None:
        assert b"isolated\0--inside\0" in Path("/proc/1/cmdline").read_bytes(), (
            "this test sends forged frames and turns on IP forwarding. Run it with scripts/isolated."
        )
        self.management_stations = {}
        for number, host in enumerate(self.hosts):
            network = Network(f"management-{host}", "", [ip_network(f"203.0.113.{16 * number}/28")])
            self.management_stations[host] = Station(
                f"site-{host}", network, network.addresses(2), "external", host, host_device=MANAGEMENT_DEVICE
            )

    def namespace_of(self, station: Station) -> Namespace:
        return self.hosts[station.host].named_namespace(station.namespace)

    def services(self, example: Example) -> list[Service]:
        """Return the running services.

        `features/dhcp/__init__.py` describes the files that name their networks.
        """
        networks = {network.name: network for network in example.networks}
        services = []
        for host in self.hosts.values():
            for file in sorted(host.root.glob("run/vswitchctl-dhcp/*/dnsmasq.conf")):
                name, network = file.parent.name, file.read_text().splitlines()[0].rpartition("/")[2]
                services.append(Service(name, host.name, host.named_namespace(name), networks[network]))
        return services

    def health_check_namespaces(self) -> dict[str, Namespace]:
        """Return the namespaces from which routers check their targets. Each has the name of its veth."""
        return {
            device["ifname"]: host.named_namespace(device["ifname"])
            for host in self.hosts.values()
            for device in host.namespace.devices()
            if device.get("ifalias", "").startswith(f"vswitchctl:{TOPOLOGY_NAME}/routers/")
        }

    def flush_linux_bridges(self) -> None:
        """Delete the learned MAC addresses, because a Linux bridge has believed the forged ones too."""
        for host in self.hosts.values():
            for device in host.namespace.devices():
                if device.get("linkinfo", {}).get("info_kind") == "bridge":
                    host.namespace.run("ip", "link", "set", device["ifname"], "type", "bridge", "fdb_flush")

    def tunnel_addresses(self) -> list[Address]:
        """Return the addresses between which a forged tunnel packet pretends to travel."""
        if self.underlay is not None:
            hosts = underlay_hosts(list(self.hosts)).values()
            return [ip_address(host["address"].partition("/")[0]) for host in hosts]
        (station,) = self.management_stations.values()
        return [*station.network.gateways, *station.addresses]

    @contextmanager
    def applied(self, example: Example, file: Path) -> Iterator[None]:
        """Apply the example on permissive hosts. Afterwards, restore the hosts to their former state."""
        first_host = next(iter(self.hosts.values()))
        is_userspace = not has_kernel_datapath()
        with ExitStack() as cleanup:
            for host in self.hosts.values():
                cleanup.callback(host.namespace.set_sysctls, host.namespace.set_sysctls(PERMISSIVE_HOST))
            for station in self.management_stations.values():
                self._add_external_machine(station, cleanup)
                host_address = f"{station.network.gateways[0]}/28"
                self.hosts[station.host].run("ip", "address", "add", host_address, "dev", MANAGEMENT_DEVICE)
                if example.exits:
                    example.default_gateways.append(station)
                    self.hosts[station.host].run(
                        "ip", "route", "add", "default", "via", str(station.addresses[0])
                    )
            for station in example.stations:
                if station.host_device:
                    self._add_external_machine(station, cleanup)
                if station.host_device and is_userspace:
                    # On the userspace datapath, the host's IP stack also receives the frames of an uplink.
                    # vswitchctl does not filter that device, so the test protects the host with sysctls.
                    settings = {name.format(station.host_device): v for name, v in CLOSED_DEVICE.items()}
                    self.hosts[station.host].namespace.set_sysctls(settings)
            self._join_host(example, cleanup)
            cleanup.callback(self._destroy, first_host)
            first_host.cli("apply", str(file), "--yes")
            for station in (*example.stations, *self.management_stations.values()):
                # A new namespace inherits this setting, and a station that forwards would relay probes.
                self.namespace_of(station).set_sysctls({"ipv4/ip_forward": "0"})
            for station in example.stations:
                if station.host_device:  # The device was an ordinary interface of the host before the apply.
                    self.hosts[station.host].run("ip", "neighbour", "flush", "dev", station.host_device)
            for service in self.services(example):
                _wait_for_addresses(service.namespace)
            yield

    @staticmethod
    def _destroy(host: Host) -> None:
        if any(
            view["name"] == TOPOLOGY_NAME for view in json.loads(host.cli("show", "topologies", "--json"))
        ):
            host.cli("destroy", TOPOLOGY_NAME, "--yes")

    def _add_external_machine(self, station: Station, cleanup: ExitStack) -> None:
        host, name, device = self.hosts[station.host], station.namespace, station.host_device
        host.run("ip", "netns", "add", name)
        cleanup.callback(host.run, "ip", "netns", "delete", name)
        host.run("ip", "link", "add", device, "up", "type", "veth", "peer", "name", "eth0", "netns", name)
        cleanup.callback(host.run, "ip", "link", "delete", device)
        namespace = self.namespace_of(station)
        namespace.run("ip", "link", "set", "eth0", "up")
        if station.vlan is None:
            _add_addresses(namespace, "eth0", station.addresses, station.network)

    def _join_host(self, example: Example, cleanup: ExitStack) -> None:
        if (membership := example.host_membership) is None:
            return
        host, device = self.hosts[membership.host], membership.device
        host.run("ip", "link", "add", device, "up", "type", "veth", "peer", "name", membership.uplink_device)
        cleanup.callback(host.run, "ip", "link", "delete", device)
        host.run("ip", "link", "set", membership.uplink_device, "up")
        _add_addresses(host.namespace, device, membership.network.addresses(HOST_NUMBER), membership.network)


def _add_addresses(namespace: Namespace, device: str, addresses: Sequence[Address], network: Network) -> None:
    for address, subnet in zip(addresses, network.subnets, strict=True):
        options = ["nodad"] if address.version == 6 else []
        namespace.run("ip", "address", "add", f"{address}/{subnet.prefixlen}", "dev", device, *options)


def _wait_for_addresses(namespace: Namespace) -> None:
    command = ("ip", "-6", "address", "show", "tentative")
    until(lambda: not namespace.run(*command), "duplicate address detection has ended")


def single_host(stack: Stack) -> World:
    """Return a world whose only host is the network namespace of the test run."""
    return World(
        {
            "host": Host(
                "host",
                Namespace(Path("/proc/1/ns/net")),
                Path("/"),
                run,
                stack.cli,
                stack.run_dir / "api.sock",
            )
        }
    )


@contextmanager
def two_hosts(directory: Path) -> Iterator[World]:
    """Start a lab of two hosts that have no bridges yet."""
    names, file = ("hv1", "hv2"), directory / "hosts.json"
    file.write_text(json.dumps({"name": "hosts", "hosts": underlay_hosts(names)}))
    lab = Lab(file)

    def describe(name: str) -> Host:
        process = Path("/proc", str(lab.machine(name).pid))
        return Host(
            name,
            Namespace(process / "ns/net"),
            process / "root",
            run=lambda *argv: lab.run(name, *argv),
            cli=lambda *arguments: lab.run(name, "vswitchctl", *arguments),
            api_socket=process / "root/run/vswitchctl/api.sock",
        )

    with lab.running():
        underlay = Namespace(Path(f"/proc/{Machine(LABS / lab.name / UNDERLAY).pid}/ns/net"))
        yield World({name: describe(name) for name in names}, underlay)
