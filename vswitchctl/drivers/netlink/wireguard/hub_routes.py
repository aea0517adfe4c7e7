"""Route the packets of each VPN client between the hub's WireGuard device and the client's port.

In the hub, each source of a client selects a table that leads into its wire, and what comes from a wire goes
to WireGuard. No rule leads to the table `local`, so the hub itself receives and sends nothing.

A client's namespace keeps the address on its port, so that its ARP requests and ICMP errors pass port
security. Rules ahead of the table `local` send the packets for that address into the wire instead, and a
proxy entry answers the neighbours.
"""

import errno
import socket
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from pyroute2 import IPRoute, NetlinkError
from pyroute2.netlink.rtnl.fibmsg import FR_ACT_BLACKHOLE, FR_ACT_TO_TBL
from pyroute2.netlink.rtnl.ifinfmsg import IFF_NOARP, IFF_UP
from pyroute2.netlink.rtnl.ndmsg import NTF_PROXY

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink import ingress_filter
from vswitchctl.drivers.netlink.classic_bpf import Instruction
from vswitchctl.drivers.netlink.pyroute2_calls import call_iproute
from vswitchctl.drivers.netlink.wireguard.device import correct_filter
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.model.document.vpn import DEVICE
from vswitchctl.topology.queries.vpn import WIRE, Client, Hub

_SYSCTLS: Final = Path("/proc/sys/net")
_MAIN: Final = 254
_LOCAL: Final = 255
_DROP: Final = 0
_TO_TUNNEL: Final = 10
_FIRST_WIRE_TABLE: Final = 1000
"""The table of a wire is its ifindex plus this number, so an old rule never leads into a new wire."""


class Wiring(NamedTuple):
    """A client, with the ifindex of its wire in the hub."""

    client: Client
    wire_index: int


class _Rule(NamedTuple):
    """A rule as in ip-rule(8). An empty field matches every packet."""

    family: int
    priority: int
    table: int
    device: str = ""
    source: str = ""
    destination: str = ""

    def arguments(self) -> dict[str, object]:
        arguments: dict[str, object] = {"family": self.family, "priority": self.priority}
        if self.table == _DROP:
            arguments["action"] = FR_ACT_BLACKHOLE
        else:
            arguments |= {"action": FR_ACT_TO_TBL, "table": self.table}
        if self.device:
            arguments["iifname"] = self.device
        for name, prefix in (("src", self.source), ("dst", self.destination)):
            if prefix:
                address, length = prefix.split("/")
                arguments |= {name: address, f"{name}_len": int(length)}
        return arguments


def _families() -> tuple[int, ...]:
    return (socket.AF_INET, socket.AF_INET6) if (_SYSCTLS / "ipv6").exists() else (socket.AF_INET,)


def _family_of(address: str) -> int:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def correct_routes(hub: Hub, checked: set[Wiring]) -> list[str]:
    """Correct the hub and its clients, and return those that have no wire yet. Raises OSError.

    `checked` has the clients whose namespaces have been corrected. These are entered again only if their
    routes in the hub are missing, so that the cost of a change hardly grows with the number of clients.
    """
    return run_in_namespace(hub.name, lambda: call_iproute(partial(_correct_hub, hub, checked)))


def _correct_hub(hub: Hub, checked: set[Wiring], iproute: IPRoute) -> list[str]:
    wirings = set[Wiring]()
    unwired = []
    for client in hub.clients:
        try:
            wirings.add(Wiring(client, socket.if_nametoindex(client.wire)))
        except OSError:
            unwired.append(client.name)
    checked &= wirings
    _correct_rules(iproute, _hub_rules(hub.name, wirings))
    routed = _read_routes(iproute)
    _forward(hub.name)
    tunnel = socket.if_nametoindex(hub.name)
    correct_filter(tunnel, _unicast_filter())
    iproute.link("set", index=tunnel, state="up")
    _add_default_routes(iproute, tunnel, _TO_TUNNEL, routed)
    for wiring in wirings:
        client, index = wiring
        table = _FIRST_WIRE_TABLE + index
        if wiring in checked and all((family, table) in routed for family in _families()):
            continue
        run_in_namespace(client.name, partial(call_iproute, partial(_correct_client, client)))
        _forward(client.wire)
        iproute.link("set", index=index, flags=IFF_UP | IFF_NOARP, change=IFF_UP | IFF_NOARP)
        _add_default_routes(iproute, index, table, routed)
        checked.add(wiring)
    return unwired


def _unicast_filter() -> bytes:
    """Return a BPF program that drops multicasts and broadcasts, which Linux accepts without any rule."""
    return bpf.assemble(
        [
            Instruction(bpf.LOAD_BYTE, 0),
            Instruction(bpf.IF_GREATER, 0x4F, then="ipv6"),  # The first four bits are the IP version.
            Instruction(bpf.LOAD_BYTE, 16),  # Load the first byte of the destination (RFC 791).
            Instruction(bpf.IF_GREATER, 223, then="drop", otherwise="accept"),
            "ipv6",
            Instruction(bpf.LOAD_BYTE, 24),  # The same in RFC 8200.
            Instruction(bpf.IF_EQUAL, 0xFF, otherwise="accept"),
            "drop",
            Instruction(bpf.RETURN, ingress_filter.TC_ACT_SHOT),
            "accept",
            Instruction(bpf.RETURN, ingress_filter.TC_ACT_UNSPEC),
        ]
    )


def _hub_rules(tunnel: str, wirings: Iterable[Wiring]) -> Iterator[_Rule]:
    for family in _families():
        yield _Rule(family, 10, _DROP, device="lo")
        yield _Rule(family, 30, _DROP, device=tunnel)
        yield _Rule(family, 40, _TO_TUNNEL)
    for client, index in wirings:
        for prefix in client.prefixes:
            yield _Rule(_family_of(prefix), 20, _FIRST_WIRE_TABLE + index, device=tunnel, source=prefix)


def _client_rules(client: Client) -> Iterator[_Rule]:
    for prefix in client.prefixes:
        yield _Rule(_family_of(prefix), 10, _TO_TUNNEL, device=DEVICE, destination=prefix)
    for family in _families():
        yield _Rule(family, 20, _MAIN, device=WIRE)
        yield _Rule(family, 30, _DROP, device=WIRE)
        yield _Rule(family, 40, _LOCAL)
        yield _Rule(family, 50, _DROP, device=DEVICE)
        yield _Rule(family, 60, _MAIN)


def _correct_client(client: Client, iproute: IPRoute) -> None:
    _forward(WIRE, DEVICE)
    # The client's packets have a source address that this namespace has too.
    _set_sysctls({"ipv4/conf/all/accept_local": 1, "ipv6/conf/all/proxy_ndp": 1})
    for version in (4, 6):
        _set_sysctls({f"ipv{version}/neigh/{DEVICE}/proxy_delay": 0})
    wire = socket.if_nametoindex(WIRE)
    iproute.link("set", index=wire, flags=IFF_UP | IFF_NOARP, change=IFF_UP | IFF_NOARP)
    _add_default_routes(iproute, wire, _TO_TUNNEL, _read_routes(iproute))
    _correct_rules(iproute, _client_rules(client))
    # An entry for a former address has no rule, and so no effect.
    port = socket.if_nametoindex(DEVICE)
    for address in client.addresses:
        iproute.neigh("replace", ifindex=port, family=_family_of(address), dst=address, flags=NTF_PROXY)


def _forward(*devices: str) -> None:
    """Turn forwarding on, and off the filter for reverse paths, which a namespace inherits from the host."""
    _set_sysctls({"ipv4/conf/all/forwarding": 1, "ipv6/conf/all/forwarding": 1})
    _set_sysctls({f"ipv4/conf/{device}/rp_filter": 0 for device in ("all", "default", *devices)})


def _set_sysctls(values: Mapping[str, int]) -> None:
    for name, value in values.items():
        path = _SYSCTLS / name
        with suppress(FileNotFoundError):  # The kernel lacks IPv6.
            if int(path.read_text()) != value:
                path.write_text(str(value))


def _read_routes(iproute: IPRoute) -> set[tuple[int, int]]:
    """Return the family and the table of each default route."""
    routes = iproute.route("dump", dst_len=0)
    return {(route["family"], route.get_attr("RTA_TABLE")) for route in routes}


def _add_default_routes(iproute: IPRoute, device: int, table: int, present: set[tuple[int, int]]) -> None:
    for family in _families():
        if (family, table) not in present:
            try:
                iproute.route("replace", family=family, dst_len=0, oif=device, table=table)
            except NetlinkError as error:
                if (family, error.code) != (socket.AF_INET6, errno.EACCES):  # IPv6 is turned off.
                    raise


def _read_rules(iproute: IPRoute) -> Iterator[_Rule]:
    for family in _families():
        for rule in iproute.get_rules(family=family):
            source = rule.get_attr("FRA_SRC")
            destination = rule.get_attr("FRA_DST")
            yield _Rule(
                family,
                priority=rule.get_attr("FRA_PRIORITY", 0),
                table=rule.get_attr("FRA_TABLE", _DROP),
                device=rule.get_attr("FRA_IIFNAME", ""),
                source=f"{source}/{rule['src_len']}" if source else "",
                destination=f"{destination}/{rule['dst_len']}" if destination else "",
            )


def _correct_rules(iproute: IPRoute, rules: Iterable[_Rule]) -> None:
    """Replace the rules of a namespace. The new ones come first, so that no packet finds none."""
    wanted = set(rules)
    present = set(_read_rules(iproute))
    for rule in sorted(wanted - present):
        iproute.rule("add", **rule.arguments())
    for rule in sorted(present - wanted):
        iproute.rule("del", **rule.arguments())
