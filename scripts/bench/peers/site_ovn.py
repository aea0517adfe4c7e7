"""Run the site of `site_topology.py` in OVN, with one ovn-controller and one Open vSwitch for each host.

Each host is a network namespace with the userspace datapath. OVN's databases are either single servers on
Unix sockets, or the clusters of `site_ovn_cluster.py`. The commands are described in ovn-nbctl(8).

As in vswitchctl's site, the hosts share a LAN, and up to eight of them can take over each gateway. OVN
detects a failure with BFD in its tunnels, which cross that LAN (see "Gateway_Chassis TABLE" in ovn-nb(5)).
"""

import json
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import chain
from pathlib import Path

from scripts.bench.helpers import site_topology as site
from scripts.bench.helpers.site_topology import Endpoint
from scripts.bench.peers.ovn import BRIDGE, SECONDS, Ovn
from scripts.bench.peers.site_ovn_cluster import OvnCluster
from vswitchctl.features.lan.failover_order import MAX_GATEWAY_HOSTS

Command = Sequence[str]

MAX_PORTS_PER_CALL = 200

RACK = "rack"
"""The name of the namespace and of the Linux bridge that stand for the physical switch."""

BFD_INTERVAL_MS = 233
"""Three missed packets take 700 ms, the longest time in which vswitchctl's heartbeats reveal a failure."""


class OvnSite:
    """A running OVN site. Closing `stack` stops its processes and deletes its namespaces.

    With `members`, that many hosts form the database clusters, and the changes enter on the first of them.
    """

    def __init__(self, stack: ExitStack, directory: Path, hosts: int, vms: int, members: int = 0) -> None:
        self._stack = stack
        self._outside = Ovn(directory)
        self._create_namespace(RACK)
        self._outside.run("ip", "-n", RACK, "link", "add", RACK, "up", "type", "bridge")
        for number in range(1, hosts + 1):
            self._create_namespace(f"hv{number}")
        self._cluster = OvnCluster(stack, directory, hosts, members) if members else None
        if self._cluster is None:
            self._central = Ovn(directory / "central")
            stack.callback(self._central.stop)
            self._central.start_central()
        else:
            # The Unix socket of ovn-nbctl's daemon needs no namespace, so its clients save `nsenter`.
            self._central = Ovn(self._cluster.first.directory)
            stack.callback(self._central.stop)
        self._central.keep_nbctl_connected()
        self._hosts = {number: self._start_host(directory, number) for number in range(1, hosts + 1)}
        self._central.nbctl(*_switch("wan", site.WAN_VLAN), *_routers(hosts), wait=False)
        self._dhcp = {name: self._add_network(name) for name in site.NETWORKS}
        ports = [self._port(site.vm(number, hosts)) for number in range(vms)]
        for start in range(0, vms, MAX_PORTS_PER_CALL):
            self._central.nbctl(*chain(*ports[start : start + MAX_PORTS_PER_CALL]), wait=False)
        for number in self._hosts:
            self.add_namespace(site.probe(number))
        self._set_bfd_interval(BFD_INTERVAL_MS)

    def _set_bfd_interval(self, milliseconds: int) -> None:
        """Set the interval of BFD, and wait until each gateway host has a session with the first host."""
        self._central.nbctl(("set", "NB_Global", ".", f"options:bfd-min-rx={milliseconds}"))
        for number in range(2, min(len(self._hosts), MAX_GATEWAY_HOSTS) + 1):
            conditions = (f"bfd:min_rx={milliseconds}", "bfd_status:state=up")
            # ovn-controller names a tunnel after the remote host, and adds a number.
            wait = ("wait-until", "Interface", "ovn-hv1-0", *conditions)
            self._hosts[number].run("ovs-vsctl", f"--timeout={SECONDS}", *wait)

    def controllers(self) -> list[int]:
        """Return the process ID of each host's ovn-controller."""
        return [int((host.directory / "ovn-controller.pid").read_text()) for host in self._hosts.values()]

    def add_namespace(self, endpoint: Endpoint, *, awaits_all: bool = True) -> None:
        """Create and connect a namespace, and wait until all hosts, or only its own, have its flows."""
        name = endpoint.name
        self._create_namespace(name)
        setup = (
            f"link add eth0 address {endpoint.mac} up type veth peer name {name} netns hv{endpoint.host}\n"
            f"address add {endpoint.ip}/20 dev eth0\n"
        )
        subprocess.run(["ip", "-n", name, "-batch", "-"], input=setup, text=True, check=True)
        self._outside.run("ip", "-n", f"hv{endpoint.host}", "link", "set", name, "up")
        self._hosts[endpoint.host].vsctl(
            ("add-port", BRIDGE, name), ("set", "Interface", name, f"external_ids:iface-id={name}")
        )
        self._central.nbctl(*self._port(endpoint), wait=awaits_all)
        if not awaits_all:
            wait = ("wait-until", "Interface", name, "external_ids:ovn-installed=true")
            self._hosts[endpoint.host].run("ovs-vsctl", f"--timeout={SECONDS}", *wait)

    def set_web_ports(self, ports: Sequence[int]) -> None:
        """Change the ACL of the probes' network, and wait until all hosts have installed its flows."""
        match = _service_match(site.PROBE_NETWORK, ports)
        self._central.nbctl(("set", "ACL", site.PROBE_NETWORK, f"match={json.dumps(match)}"))

    def check(self, endpoint: Endpoint, port: int) -> None:
        """Exit unless every host has flows for the endpoint's address and for the TCP port."""
        for number, host in self._hosts.items():
            flows = host.run("ovs-ofctl", "-O", "OpenFlow15", "dump-flows", BRIDGE)
            if endpoint.mac not in flows or f"tp_dst={port}" not in flows:
                raise SystemExit(f"bench/site: OVN did not install the changes on host hv{number}")

    def _create_namespace(self, name: str) -> None:
        self._outside.run("ip", "netns", "add", name)
        self._stack.callback(self._outside.run, "ip", "netns", "delete", name)

    def _start_host(self, directory: Path, number: int) -> Ovn:
        name = f"hv{number}"
        host = Ovn(directory / name, ("nsenter", f"--net=/run/netns/{name}"))
        self._stack.callback(host.stop)
        address = f"192.0.2.{number}"
        cluster = self._cluster
        if cluster is None:
            host.start_host(self._central, name, address)
        else:
            host.start_host(self._central, name, address, cluster.remote("sb"), cluster.tls_options(number))
        cable = f"link add {name} up master {RACK} type veth peer name eno1 netns {name}"
        self._outside.run("ip", "-n", RACK, *cable.split())
        host.run("ip", "link", "set", "eno1", "arp", "off", "up")  # Only the bridge may reply to ARP.
        host.vsctl(
            ("add-br", "br-rack"),
            ("set", "Bridge", "br-rack", "datapath_type=netdev"),
            ("add-port", "br-rack", "eno1"),
            ("set", "Open_vSwitch", ".", "external_ids:ovn-bridge-mappings=rack:br-rack"),
        )
        host.run("ip", "address", "add", f"{address}/24", "dev", "br-rack")
        host.run("ip", "link", "set", "br-rack", "up")
        return host

    def _add_network(self, name: str) -> str:
        """Create a logical switch with its gateway and ACLs, and return the UUID of its DHCP options."""
        network = site.NETWORKS[name]
        mac = f"02:00:00:00:01:{network.vlan:02x}"
        options = {
            "server_id": network.gateway,
            "router": network.gateway,
            "server_mac": mac,
            "lease_time": 3600,
        }
        columns = [f'options:{key}="{value}"' for key, value in options.items()]
        return self._central.nbctl(
            *_switch(name, network.vlan),
            *_router_port(network.tenant, name, mac, f"{network.gateway}/20"),
            *_acls(name),
            ("create", "DHCP_Options", f"cidr={network.subnet}", *columns),
            wait=False,
        ).strip()

    def _port(self, endpoint: Endpoint) -> list[Command]:
        addresses = json.dumps(f"{endpoint.mac} {endpoint.ip}")
        row = f"@{endpoint.name}"
        columns = (
            f"name={endpoint.name}",
            f"addresses={addresses}",
            f"port_security={addresses}",
            f"dhcpv4_options={self._dhcp[endpoint.network]}",
        )
        return [
            (f"--id={row}", "create", "Logical_Switch_Port", *columns),
            ("add", "Logical_Switch", endpoint.network, "ports", row),
            ("add", "Port_Group", _group(endpoint.network), "ports", row),
        ]


def _group(network: str) -> str:
    return network.replace("-", "_")


def _switch(name: str, vlan: int) -> Iterator[Command]:
    yield "ls-add", name
    yield "lsp-add", name, f"{name}-lan", "", str(vlan)
    yield "lsp-set-type", f"{name}-lan", "localnet"
    yield "lsp-set-addresses", f"{name}-lan", "unknown"
    yield "lsp-set-options", f"{name}-lan", "network_name=rack"


def _router_port(router: str, switch: str, mac: str, address: str) -> Iterator[Command]:
    router_port = f"{router}-to-{switch}"
    switch_port = f"{switch}-to-{router}"
    yield "lrp-add", router, router_port, mac, address
    yield "lsp-add", switch, switch_port
    yield "lsp-set-type", switch_port, "router"
    yield "lsp-set-addresses", switch_port, "router"
    yield "lsp-set-options", switch_port, f"router-port={router_port}"


def _routers(hosts: int) -> Iterator[Command]:
    for index, (tenant, address) in enumerate(site.NAT_ADDRESSES.items()):
        yield "lr-add", tenant
        yield from _router_port(tenant, "wan", f"02:00:00:00:00:{index:02x}", f"{address}/24")
        candidates = min(hosts, MAX_GATEWAY_HOSTS)
        for priority in range(candidates):
            host = f"hv{(index + priority) % candidates + 1}"
            yield "lrp-set-gateway-chassis", f"{tenant}-to-wan", host, str(priority)
        yield "lr-route-add", tenant, "0.0.0.0/0", site.NEXT_HOP
        yield "lr-nat-add", tenant, "snat", address, "10.0.0.0/8"


def _service_match(network: str, web_ports: Sequence[int]) -> str:
    inbound = f"outport == @{_group(network)}"
    if site.NETWORKS[network].is_web:
        return f"{inbound} && ip4 && tcp.dst == {{{', '.join(map(str, web_ports))}}}"
    web = site.NETWORKS[f"{site.NETWORKS[network].tenant}-web"]
    return f"{inbound} && ip4.src == {web.subnet} && tcp.dst == {site.DATABASE_PORT}"


def _acls(network: str) -> Iterator[Command]:
    group = _group(network)
    add = ("--type=port-group", "acl-add", group)
    yield "pg-add", group
    yield f"--name={network}", *add, "to-lport", "3", _service_match(network, site.WEB_PORTS), "allow-related"
    yield "set", "ACL", network, "log=false"  # ovn-nbctl turns logging on for an ACL that has a name.
    yield *add, "to-lport", "2", f"outport == @{group} && icmp4", "allow-related"
    yield *add, "to-lport", "1", f"outport == @{group} && ip", "drop"
    yield *add, "from-lport", "1", f"inport == @{group} && ip", "allow-related"
