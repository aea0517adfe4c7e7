"""Build the networks that connect the hosts of a lab, and inject link faults.

Each lab host has two veth links: one for tunnel traffic (the underlay) and one for management. The links
connect to Linux bridges.

The bridges are in a container of their own. On the real host, Docker's firewall rules would drop the bridged
IP packets.
"""

import errno
import os
import re
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final, cast

from pyroute2.iproute import IPRoute
from pyroute2.netlink.exceptions import NetlinkError
from pyroute2.netlink.nfnetlink.nftsocket import Cmp, Regs
from pyroute2.netlink.rtnl import RTM_GETLINK
from pyroute2.nftables.expressions import genex, verdict
from pyroute2.nftables.main import NFTables

from vswitchctl.drivers import ethtool
from vswitchctl.drivers.netlink import kernel
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.parse import parse_link
from vswitchctl.drivers.netns import run_in_thread
from vswitchctl.errors import UserError
from vswitchctl.lab.machine import Machine
from vswitchctl.lab.plan import LabHost, LabPlan
from vswitchctl.lab.views import FaultKind, LabFault
from vswitchctl.model.document.derived_macs import derived_mac

Wire = FaultKind
"""One of the two networks of a lab host: 'link' is the underlay, and 'mgmt' is the management network."""

WIRES: Final[tuple[Wire, ...]] = ("link", "mgmt")

BLOCKING_TABLE: Final = re.compile(r"(link|mgmt)-\d+-\d+")
"""The name of a table that blocks traffic has the network and the numbers of the two hosts."""

MANAGEMENT_BRIDGE = "mgmt"
MANAGEMENT_MTU = 1500
PING_GROUPS: Final = Path("/proc/sys/net/ipv4/ping_group_range")
IPV6_ADDR_GEN_MODE: Final = Path("/proc/sys/net/ipv6/conf/default/addr_gen_mode")

# These netfilter constants come from linux/netfilter.h and linux/netfilter/nf_tables.h.
NFPROTO_BRIDGE = 7
NF_DROP = 0
NF_ACCEPT = 1
META_OIFNAME = 7
NETWORK_HEADER = 1

SOURCE_ADDRESS_OFFSETS: Final = {4: 12, 16: 8}
"""This table maps an address length in bytes to the offset of the source address in the IP header.

The offsets come from RFC 791 (IPv4) and RFC 8200 (IPv6).
"""

IFNAMSIZ: Final = 16
"""The kernel stores a device name in a buffer of this many bytes (linux/if.h)."""


def run_in_namespace[T](machine: Machine, work: Callable[[], T]) -> T:
    """Call `work` in a container's network namespace. Raises NotFound if the container is stopped."""
    with machine.process() as init:

        def inside() -> T:
            os.setns(init.pidfd, os.CLONE_NEWNET)
            return work()

        return run_in_thread(inside)


@contextmanager
def open_network_namespace(machine: Machine) -> Iterator[int]:
    """Yield a file descriptor for a container's network namespace. Raises NotFound."""
    descriptor = run_in_namespace(
        machine, lambda: os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    )
    try:
        yield descriptor
    finally:
        os.close(descriptor)


class Underlay:
    """Manages the links between lab hosts. All methods are thread-safe and idempotent."""

    def __init__(self, plan: LabPlan, machine: Machine) -> None:
        self._plan = plan
        self._machine = machine

    def lay(self) -> None:
        """Create the bridges of the underlay and the management network, and enable routing."""
        run_in_namespace(self._machine, self._create_bridges)

    def _create_bridges(self) -> None:
        if IPV6_ADDR_GEN_MODE.exists():
            # Disable IPv6 link-local addresses, so that the bridges generate no traffic themselves.
            IPV6_ADDR_GEN_MODE.write_text("1")
        kernel.enable_forwarding()
        with IPRoute() as links:
            for number, gateways in enumerate(self._plan.segments):
                ensure_bridge(links, _bridge_name(number), gateways)
            ensure_bridge(links, MANAGEMENT_BRIDGE, ())

    def connect(self, host: LabHost, machine: Machine) -> None:
        """Connect a lab host to the underlay and the management network, and set its addresses."""
        if run_in_namespace(machine, partial(_lacks_links, host)):
            run_in_namespace(self._machine, partial(_delete_leftover_ports, host))
            with open_network_namespace(self._machine) as underlay:
                run_in_namespace(machine, partial(_connect, host, underlay))
        run_in_namespace(machine, partial(_configure, host, self._plan.management_prefix))
        run_in_namespace(self._machine, partial(_plug, host))

    def fail(self, fault: LabFault) -> None:
        """Inject a link fault.

        If the fault names one host, that host's link is unplugged and loses its carrier. If the fault names
        two hosts, the packets between them are dropped while the links stay up. Raises UserError if either of
        the two hosts has no address in the affected network.
        """
        hosts = [self._plan.host(name) for name in fault.hosts]
        if len(hosts) == 1:
            run_in_namespace(self._machine, partial(_set_link_down, fault.kind, hosts[0]))
        else:
            run_in_namespace(self._machine, partial(_block_traffic, fault.kind, *hosts))

    def mend(self) -> None:
        """Reconnect all unplugged links, and delete all rules that block traffic between lab hosts."""
        run_in_namespace(self._machine, self._repair_links)

    def _repair_links(self) -> None:
        for host in self._plan.hosts:
            _plug(host)
        with NFTables(nfgen_family=NFPROTO_BRIDGE) as rules:
            for table in _list_blocking_tables(rules):
                rules.table("del", name=table)

    def faults(self) -> tuple[LabFault, ...]:
        """Return a fault for each unplugged link and for each pair of hosts whose traffic is blocked.

        Raises NotFound if the underlay container is not running.
        """
        return run_in_namespace(self._machine, self._faults)

    def _faults(self) -> tuple[LabFault, ...]:
        names = {host.number: host.name for host in self._plan.hosts}
        ports = {_port_name(wire, host): (wire, host.name) for host in self._plan.hosts for wire in WIRES}
        down = list_down_devices()
        unplugged = [
            LabFault(kind=wire, hosts=(name,)) for port, (wire, name) in ports.items() if port in down
        ]
        with NFTables(nfgen_family=NFPROTO_BRIDGE) as rules:
            table_name_parts = [table.split("-") for table in _list_blocking_tables(rules)]
        blocked = [
            LabFault(kind=cast(Wire, wire), hosts=(names[int(first)], names[int(second)]))
            for wire, first, second in table_name_parts
        ]
        return (*unplugged, *blocked)


def _bridge_name(number: int) -> str:
    return f"underlay{number}"


def _port_name(wire: Wire, host: LabHost) -> str:
    """Return the name of the bridge port that connects a lab host, such as 'link1' or 'mgmt1'.

    The name contains the host's number, because a host name may be too long for a device name.
    """
    return f"{wire}{host.number}"


def _devices(host: LabHost) -> dict[Wire, str]:
    return {"link": host.device, "mgmt": host.management_device}


def _set_link_down(wire: Wire, host: LabHost) -> None:
    with IPRoute() as links:
        links.link("set", index=device_index(links, _port_name(wire, host)), state="down")


def list_down_devices() -> frozenset[str]:
    with closing(Channel(0)) as channel:
        links = [parse_link(body) for body in channel.dump(RTM_GETLINK)]
    return frozenset(link.name for link in links if not link.up)


def device_index(links: IPRoute, name: str) -> int:
    (index,) = links.link_lookup(ifname=name)
    return int(index)


def ensure_bridge(links: IPRoute, name: str, addresses: Sequence[str]) -> None:
    """Create a Linux bridge if it is missing, set the bridge up and assign its addresses."""
    if not links.link_lookup(ifname=name):
        links.link("add", ifname=name, kind="bridge", br_stp_state=0, br_mcast_snooping=0)
    index = device_index(links, name)
    links.link("set", index=index, state="up")
    for address in addresses:
        links.addr("replace", index=index, address=address)


def _lacks_links(host: LabHost) -> bool:
    with IPRoute() as links:
        return not all(links.link_lookup(ifname=device) for device in _devices(host).values())


def _delete_leftover_ports(host: LabHost) -> None:
    """Delete the leftover veth devices of a stopped lab host, which the kernel deletes with a delay."""
    with IPRoute() as links:
        for wire in WIRES:
            for index in links.link_lookup(ifname=_port_name(wire, host)):
                try:
                    links.link("del", index=index)
                except NetlinkError as error:
                    if error.code != errno.ENODEV:
                        raise


def nic_mac(host: LabHost, device: str) -> str:
    """Return the MAC address of a lab host's NIC. The address stays the same after a reboot."""
    return derived_mac(host.name, f"lab::{device}")


def _connect(host: LabHost, underlay_netns_fd: int) -> None:
    with IPRoute() as links:
        for wire, device in _devices(host).items():
            for index in links.link_lookup(ifname=device):
                # Delete the old veth device, because its peer no longer exists.
                links.link("del", index=index)
            mtu = host.mtu if wire == "link" else MANAGEMENT_MTU
            peer = {"ifname": _port_name(wire, host), "net_ns_fd": underlay_netns_fd, "mtu": mtu}
            mac = nic_mac(host, device)
            links.link("add", ifname=device, kind="veth", mtu=mtu, address=mac, peer=peer)


def _configure(host: LabHost, management_prefix: int) -> None:
    # Allow all groups to use ping sockets, as systemd does (see icmp(7)).
    PING_GROUPS.write_text("0 2147483647")
    with IPRoute() as links:
        for device in ("lo", *_devices(host).values()):
            links.link("set", index=device_index(links, device), state="up")
        management = device_index(links, host.management_device)
        links.addr("replace", index=management, address=f"{host.management}/{management_prefix}")
        if host.configured and host.address is not None:
            links.addr("replace", index=device_index(links, host.device), address=host.address)
            for to, via in host.routes:
                links.route("replace", dst=to, gateway=via)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        # Disable checksum offload, because the Open vSwitch userspace datapath does not support it.
        ethtool.set_tx_checksum(any_socket.fileno(), host.device, False)


def _plug(host: LabHost) -> None:
    bridges: dict[Wire, str] = {"link": _bridge_name(host.segment), "mgmt": MANAGEMENT_BRIDGE}
    with IPRoute() as links:
        for wire, bridge in bridges.items():
            # Skip the port if it is missing, which happens while its lab host is powered off.
            for port in links.link_lookup(ifname=_port_name(wire, host)):
                links.link("set", index=port, master=device_index(links, bridge), state="up")


def _block_traffic(wire: Wire, a: LabHost, b: LabHost) -> None:
    """Drop the packets between two lab hosts.

    Each fault has its own nftables table, whose name identifies the network and the two hosts.
    """
    first, second = sorted((a, b), key=lambda host: host.number)
    table = f"{wire}-{first.number}-{second.number}"
    with NFTables(nfgen_family=NFPROTO_BRIDGE) as rules:
        if table in _list_blocking_tables(rules):
            return
        rules.table("add", name=table)
        # Filter in the postrouting hook, because it sees both bridged and routed packets.
        rules.chain("add", table=table, name="out", hook="postrouting", type="filter", policy=NF_ACCEPT)
        directions = (_source_address(wire, a), b), (_source_address(wire, b), a)
        for source, receiver in directions:
            to_port_matches = _match_expressions(
                "meta", {"key": META_OIFNAME}, _port_name(wire, receiver).encode().ljust(IFNAMSIZ, b"\0")
            )
            packed = ip_address(source).packed
            source_field = {
                "base": NETWORK_HEADER,
                "offset": SOURCE_ADDRESS_OFFSETS[len(packed)],
                "len": len(packed),
            }
            rules.rule(
                "add",
                table=table,
                chain="out",
                expressions=(
                    to_port_matches,
                    _match_expressions("payload", source_field, packed),
                    verdict(NF_DROP),
                ),
            )


def _source_address(wire: Wire, host: LabHost) -> str:
    """Return a lab host's management address if `wire` is 'mgmt', and otherwise its underlay address."""
    address = host.management if wire == "mgmt" else host.ip
    if address is None:
        raise UserError(
            f"host '{host.name}' has no address in the topology file",
            "add an address for the host, or name only that host in the command",
        )
    return address


def _match_expressions(expression: str, field: dict[str, int], value: bytes) -> list[Any]:
    """Return two nftables expressions that load a field into a register and compare it with `value`."""
    load = genex(expression, {**field, "dreg": Regs.NFT_REG_1})
    data = {"attrs": [("NFTA_DATA_VALUE", value)]}
    return [load, genex("cmp", {"sreg": Regs.NFT_REG_1, "op": Cmp.NFT_CMP_EQ, "data": data})]


def _list_blocking_tables(rules: NFTables) -> list[str]:
    """Return the tables of injected faults, without any that the user has added to the lab's switches."""
    names = [str(table.get("name")) for table in rules.get_tables()]
    return [name for name in names if BLOCKING_TABLE.fullmatch(name)]
