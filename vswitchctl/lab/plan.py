"""The plan of a lab: machines, wires and addresses for the hosts of a topology."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface, ip_network
from typing import Any, Final

import networkx as nx

from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.document.placement import placement
from vswitchctl.model.topology import Host, Topology, Uplink
from vswitchctl.topology.graph.paths import wires

PhysicalSwitch = tuple[tuple[str, str], ...]
"""(host, device) of each port."""


def physical_switches(topology: Topology, devices: Mapping[str, str]) -> tuple[PhysicalSwitch, ...]:
    """One switch for all physical LANs that share an uplink; none for a LAN that one host alone leads to.

    devices: host -> the one towards the other hosts. An uplink by that is plugged in already.
    """
    lans, places = wires(topology).lans, placement(topology)
    joined = nx.Graph((uplink, lan) for uplinks in lans.values() for uplink, lan in uplinks.items())
    found = []
    for group in nx.connected_components(joined):
        uplinks = {name: node for name in group if isinstance(node := topology.nodes.get(name), Uplink)}
        ports = {(places[name], device) for name, node in uplinks.items() for device in node.interfaces}
        found.append(tuple(sorted(ports - devices.items())))
    return tuple(sorted(filter(None, found)))


UNDERLAY_DEVICE: Final = "eth1"
"""The device towards other hosts, where the file names none."""

LONE_HOST: Final = "hv1"
"""The host of a file that names none."""

MANAGEMENT: Final = ("169.254.0.0/16", "198.18.0.0/15", "100.64.0.0/10")
"""For the management network, the first that the file's hosts leave free: RFC 3927, RFC 2544, RFC 6598."""

SPARE_PREFIX: Final = {4: 24, 6: 64}
"""Of addresses that the file gives without one: at most that long, and less until all are in one subnet."""

_Address = IPv4Address | IPv6Address


@dataclass(frozen=True, slots=True)
class LabHost:
    """One machine. number: from 1, which its ends of wires in the underlay are called by.

    device, mtu: towards other hosts. address: with its prefix, what their tunnels go to.
    configured: whether the lab gives the device its address and routes, as a machine's own set-up would;
    else vswitchctl does. segment: the number of its wire's bridge. management: its address, without a prefix.
    """

    name: str
    number: int
    device: str
    mtu: int
    address: str | None
    configured: bool
    routes: tuple[tuple[str, str], ...]
    segment: int
    management_device: str
    management: str

    @property
    def ip(self) -> str | None:
        """`address` without its prefix."""
        return None if self.address is None else self.address.partition("/")[0]


@dataclass(frozen=True, slots=True)
class LabPlan:
    """segments: of each bridge of the underlay, the addresses by which it routes to the others, with prefix.

    file: what the lab was made from, as a whole path. libvirt: whether every host has a libvirtd.
    members: names of the hosts with a server of the intent database. switches: what uplinks to LANs lead to.
    """

    name: str
    file: str
    libvirt: bool
    hosts: tuple[LabHost, ...]
    segments: tuple[tuple[str, ...], ...]
    management_prefix: int
    members: tuple[str, ...]
    switches: tuple[PhysicalSwitch, ...] = ()

    def host(self, name: str) -> LabHost:
        """Raises NotFound."""
        for host in self.hosts:
            if host.name == name:
                return host
        names = ", ".join(host.name for host in self.hosts)
        raise NotFound(f"lab '{self.name}' has no host '{name}'", f"use one of these hosts: {names}")

    def to_json(self) -> str:
        return json.dumps(asdict(self), indent=1)


def read_plan(text: str) -> LabPlan:
    """What `to_json` wrote."""
    data: dict[str, Any] = json.loads(text)
    hosts = (
        LabHost(**{**host, "routes": tuple((to, via) for to, via in host["routes"])})
        for host in data.pop("hosts")
    )
    segments = tuple(tuple(gateways) for gateways in data.pop("segments"))
    switches = tuple(tuple((host, device) for host, device in one) for one in data.pop("switches", ()))
    plan = LabPlan(hosts=tuple(hosts), segments=segments, switches=switches, **{"members": (), **data})
    names = [host.name for host in plan.hosts]
    return replace(plan, members=tuple(data.get("members") or _members(names, ())))


def plan_lab(
    topology: Topology, name: str, file: str, *, libvirt: bool = False, running: LabPlan | None = None
) -> LabPlan:
    """running: the lab that is to be extended; its hosts keep their numbers, addresses and roles.

    Raises UserError where the hosts of the file leave no addresses for the management network, and where the
    running lab cannot become this one.
    """
    given = topology.hosts or {LONE_HOST: Host()}
    known = [host.name for host in running.hosts] if running is not None else []
    declared = {**{host: given[host] for host in known if host in given}, **given}
    addresses = _with_prefixes(declared)
    subnets = list(dict.fromkeys(str(ip_interface(text).network) for text in addresses.values()))
    management = _management_network(declared, addresses.values())
    devices = {host.underlay for host in declared.values()}
    management_device = next(device for device in ("mgmt0", "mgmt1") if device not in devices)
    hosts = tuple(
        LabHost(
            name=host,
            number=number,
            device=given.underlay or UNDERLAY_DEVICE,
            mtu=given.mtu,
            address=addresses.get(host),
            configured=given.underlay is None,
            routes=tuple((route.to, route.via) for route in given.routes),
            segment=subnets.index(str(ip_interface(addresses[host]).network)) if host in addresses else 0,
            management_device=management_device,
            management=str(management[number]),
        )
        for number, (host, given) in enumerate(declared.items(), 1)
    )
    new = [host for host in declared if host not in known]
    members = _members(new, running.members if running is not None else ())
    switches = physical_switches(topology, {host.name: host.device for host in hosts})
    segments = _segments(subnets, hosts)
    plan = LabPlan(name, file, libvirt, hosts, segments, management.prefixlen, members, switches)
    if running is not None:
        _refuse_changes(running, plan)
    return plan


def _members(new: Sequence[str], running: tuple[str, ...]) -> tuple[str, ...]:
    """Hosts with a server of the intent database: of three one may be lost, of five two.

    A host that runs keeps its role, so that its daemon goes on.
    """
    found = (*running, *new)
    return found[: max(count for count in (1, 3, 5) if count <= max(len(found), 1))]


def _refuse_changes(running: LabPlan, plan: LabPlan) -> None:
    """Raises UserError where more than new hosts makes a plan differ from the lab that runs."""
    again = f"run 'vswitchctl lab down {running.name}' and then 'vswitchctl lab up'"
    hosts = {host.name: host for host in plan.hosts}
    gone = [host.name for host in running.hosts if host.name not in hosts]
    if gone:
        raise UserError(
            (
                f"the running lab '{running.name}' has host '{gone[0]}', but the topology file does not "
                "contain that host"
            ),
            (
                "to keep the host running without its networks, run 'vswitchctl lab exec "
                f"{running.name} {plan.hosts[0].name} vswitchctl apply {plan.file}'. To delete the "
                f"host, recreate the lab: {again}"
            ),
        )
    if running.libvirt and not plan.libvirt:
        raise UserError(
            f"lab '{running.name}' was started with the option --libvirt",
            f"repeat the command with --libvirt, or {again}",
        )
    if plan.libvirt and not running.libvirt:
        raise UserError(
            f"lab '{running.name}' was started without the option --libvirt",
            f"repeat the command without --libvirt, or {again}",
        )
    for host in running.hosts:
        if host != hosts[host.name]:
            raise UserError(
                (
                    f"cannot change the running lab '{running.name}': the address, device, MTU or routes of "
                    f"host '{host.name}' have changed in the topology file"
                ),
                again,
            )
    if len(running.hosts) == 1 < len(plan.hosts):
        raise UserError(
            f"lab '{running.name}' was created for a single host, so other hosts cannot join its database",
            again,
        )


def _with_prefixes(hosts: dict[str, Host]) -> dict[str, str]:
    """Host -> its address with a prefix. Those given without are taken to be in one subnet."""
    given = {name: host.address for name, host in hosts.items() if host.address is not None}
    bare = [ip_address(text) for text in given.values() if "/" not in text]
    prefixes = {version: _common(version, bare) for version in (4, 6)}
    return {
        name: text if "/" in text else f"{text}/{prefixes[ip_address(text).version]}"
        for name, text in given.items()
    }


def _common(version: int, addresses: Iterable[_Address]) -> int:
    own = [address for address in addresses if address.version == version]
    prefix = SPARE_PREFIX[version]
    while len({ip_network((address, prefix), strict=False) for address in own}) > 1:
        prefix -= 1
    return prefix


def _management_network(hosts: dict[str, Host], addresses: Iterable[str]) -> Any:
    taken = [ip_interface(text).network for text in addresses]
    taken += [
        ip_network(route.to) for host in hosts.values() for route in host.routes if route.to[-2:] != "/0"
    ]
    for text in MANAGEMENT:
        network = ip_network(text)
        if not any(network.version == other.version and network.overlaps(other) for other in taken):
            return network
    raise UserError(
        (
            "cannot choose a management network for the lab: the addresses and routes of the hosts overlap "
            "all candidate subnets"
        ),
        (
            "change the addresses and routes of the hosts, so that one of these subnets is free for the "
            f"management network: {', '.join(MANAGEMENT)}"
        ),
    )


def _segments(subnets: list[str], hosts: tuple[LabHost, ...]) -> tuple[tuple[str, ...], ...]:
    """A bridge for each subnet. A next hop that is no host of the file is the underlay's own router."""
    own = {str(ip_interface(host.address).ip) for host in hosts if host.address is not None}
    hops = dict.fromkeys(via for host in hosts for _, via in host.routes if via not in own)
    return tuple(tuple(_inside(hops, subnet)) for subnet in subnets) or ((),)


def _inside(hops: Iterable[str], subnet: str) -> Iterator[str]:
    network = ip_network(subnet)
    for hop in hops:
        if ip_address(hop) in network:
            yield f"{hop}/{network.prefixlen}"
