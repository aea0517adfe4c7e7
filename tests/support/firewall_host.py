"""A host with an uplink, a Linux bridge and a router, whose firewall is tested with real sockets.

`firewalls/forms.toml` describes its addresses.
"""

import json
import os
import select
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from ipaddress import ip_address
from itertools import product
from pathlib import Path
from typing import Any

from tests.support.commands import run
from vswitchctl.drivers.firewall_copy.constants import PUBLIC_ADDRESSES
from vswitchctl.drivers.netlink.message import EXIT
from vswitchctl.runtime.memo import clear_function_caches
from vswitchctl.runtime.time_scale import scaled

FOLDER = Path(__file__).with_name("firewalls")
PORTS = (22, 53, 80, 8080)
KINDS = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
OWN = {4: ("192.0.2.10", "192.0.2.20"), 6: ("2001:db8::10", "2001:db8::20")}
CLIENTS = {4: ("198.51.100.7", "203.0.113.7"), 6: ("2001:db8:1::7", "2001:db8:2::7")}
BRIDGE = {4: "192.168.122.1/24", 6: "fd00:122::1/64"}
EXIT_DEVICE = {4: "198.19.0.1/30", 6: "fd00:119::1/64"}
ROUTER = {4: "198.19.0.2", 6: "fd00:119::2"}
VMS = {4: ("192.168.122.11", "192.168.122.12"), 6: ("fd00:122::11", "fd00:122::12")}

_HOST_MAC = "02:00:00:00:00:aa"
_LOAD = """load() {
    if [ -e $1.nft ]; then nft -f $1.nft; return; fi
    iptables-restore --noflush <$1.iptables; ip6tables-restore --noflush <$1.ip6tables
}"""
_OWN_TABLE = """table inet vswitchctl-test {
    set seen4 { type inet_service . ipv4_addr . inet_service; flags dynamic; }
    set seen6 { type inet_service . ipv6_addr . inet_service; flags dynamic; }
    chain seen { type filter hook prerouting priority 1000
        iifname eth0 meta l4proto { tcp, udp } add @seen4 { th sport . ip daddr . th dport }
        iifname eth0 meta l4proto { tcp, udp } add @seen6 { th sport . ip6 daddr . th dport }; }
    set free { type inet_service; flags dynamic; }
    chain free { type nat hook prerouting priority 1000; iifname eth0 add @free { th sport }; }
    chain raw { type filter hook prerouting priority 999; ct state untracked add @free { th sport }; }
    chain out { type nat hook postrouting priority srcnat; iifname exit-test masquerade; }
}"""
"""It notes what arrives behind the DNAT rules, and masquerades the router as the daemon does."""


def _current_namespace() -> int:
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


def _list_neighbours(device: str, mac: str, *addresses: str) -> list[str]:
    """Fix the MAC addresses, so that no answer depends on the rules for neighbour discovery."""
    return [f"neighbour add {one.partition('/')[0]} lladdr {mac} dev {device}" for one in addresses]


def _configure(lines: list[str]) -> None:
    run("sh", "-ec", 'printf "%s\\n" "$@" | ip -batch -', "sh", "link set lo up", *lines)


class FirewallHost(ExitStack):
    """The calling thread is in the host's namespace until the end of the `with` block."""

    def __init__(self) -> None:
        super().__init__()
        original = _current_namespace()
        self.callback(os.close, original)
        self.callback(os.setns, original, os.CLONE_NEWNET)
        self._namespaces = {}
        for name in ("outside", "router", "vm1", "vm2", "host"):
            os.unshare(os.CLONE_NEWNET)
            Path("/proc/sys/net/ipv6/conf/default/accept_dad").write_text("0")
            self._namespaces[name] = _current_namespace()
            self.callback(os.close, self._namespaces[name])
        clear_function_caches()  # The answers of the last test are about another namespace.
        self._build()

    def _build(self) -> None:
        for name in ("ipv4/ip_forward", "ipv6/conf/all/forwarding", "bridge/bridge-nf-call-iptables"):
            Path("/proc/sys/net", name).write_text("1")
        Path("/proc/sys/net/bridge/bridge-nf-call-ip6tables").write_text("1")
        macs = {"outside": "02:00:00:00:00:01", "router": "02:00:00:00:00:02"}
        macs |= {"vm1": "52:54:00:00:00:11", "vm2": "52:54:00:00:00:12"}
        lines = [f"link add virbr0 address {_HOST_MAC} up type bridge mcast_snooping 0"]
        for name, device in zip(macs, ("eth0", "exit-test", "vnet1", "vnet2"), strict=True):
            peer = f"peer name p0 address {macs[name]} netns /proc/{os.getpid()}/fd/{self._namespaces[name]}"
            own = "master virbr0" if name.startswith("vm") else f"address {_HOST_MAC}"
            lines.append(f"link add {device} {own} up type veth {peer}")
        lines.append(f"link set exit-test group {EXIT}")
        machines: dict[str, list[str]] = {name: ["link set p0 up"] for name in macs}
        for version, gateway, length in ((4, "192.0.2.1", 24), (6, "2001:db8::1", 64)):
            lines += [f"address add {address}/{length} dev eth0" for address in OWN[version]]
            lines += [
                f"address add {BRIDGE[version]} dev virbr0",
                f"address add {EXIT_DEVICE[version]} dev exit-test",
            ]
            lines += [f"route add default via {gateway}", *_list_neighbours("eth0", macs["outside"], gateway)]
            lines += _list_neighbours("exit-test", macs["router"], ROUTER[version])
            ends = {
                "outside": (gateway, f"{OWN[version][0]}/{length}"),
                "router": (ROUTER[version], EXIT_DEVICE[version]),
            }
            for name, other, address in zip(("vm1", "vm2"), ("vm2", "vm1"), VMS[version], strict=True):
                ends[name] = address, BRIDGE[version]
                lines += _list_neighbours("virbr0", macs[name], address)
                machines[other] += _list_neighbours("p0", macs[name], address)
            for name, (address, host) in ends.items():
                via, _, prefix = host.partition("/")
                machines[name] += [f"address add {address}/{prefix} dev p0", f"route add default via {via}"]
                machines[name] += _list_neighbours("p0", _HOST_MAC, via)
            machines["outside"] += _list_neighbours("p0", _HOST_MAC, OWN[version][1])
            machines["outside"] += [
                f"address add {one} dev lo" for one in (PUBLIC_ADDRESSES[version], *CLIENTS[version])
            ]
        _configure(lines)
        for name, of_machine in machines.items():
            with self._inside(name):
                _configure(of_machine)
        run("nft", _OWN_TABLE)
        deadline = time.monotonic() + scaled(10)
        while self.drops_between_vms() or self._connect("router", PUBLIC_ADDRESSES[6]) is None:
            assert time.monotonic() < deadline, "the links do not come up"

    @contextmanager
    def _inside(self, name: str) -> Iterator[None]:
        os.setns(self._namespaces[name], os.CLONE_NEWNET)
        try:
            yield
        finally:
            os.setns(self._namespaces["host"], os.CLONE_NEWNET)

    def _open(self, stack: ExitStack, name: str, version: int, kind: int, protocol: int = 0) -> socket.socket:
        with self._inside(name):
            opened = stack.enter_context(socket.socket(FAMILIES[version], kind, protocol))
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        opened.setblocking(False)
        return opened

    def load(self, rules: str) -> None:
        run("sh", "-ec", f"cd {FOLDER}\n{_LOAD}\n{rules}")

    def list_taken_ports(self, version: int) -> set[tuple[str, str, int]]:
        """Return each address, protocol and port whose packets a later DNAT rule would not get."""
        sent = dict(enumerate(product(CLIENTS[version], OWN[version], KINDS, PORTS), 40000))
        with ExitStack() as stack:
            listener = self._open(stack, "host", version, socket.SOCK_STREAM)
            listener.bind((OWN[version][0], 22))
            listener.listen()
            for source_port, (client, address, protocol, port) in sent.items():
                sender = self._open(stack, "outside", version, KINDS[protocol])
                sender.bind((client, source_port))
                _begin(sender, address, port)
            seen = _list_set(f"seen{version}")
        free = _list_set("free")
        taken = set()
        for element in seen:
            source_port, *arrived = element["concat"]
            if source_port in sent:
                _, address, protocol, port = sent[source_port]
                if arrived != [address, port] or source_port not in free:
                    taken.add((address, protocol, port))
        return taken

    def _connect(self, name: str, destination: object) -> str | None:
        """Return the client's address as the server sees it, or None if no connection comes about."""
        version = ip_address(str(destination)).version
        with ExitStack() as stack:
            server = self._open(stack, "outside", version, socket.SOCK_STREAM)
            server.bind((str(destination), 443))
            server.listen()
            _begin(self._open(stack, name, version, socket.SOCK_STREAM), str(destination), 443)
            if not _all_receive([server]):
                return None
            connection, (client, *_) = server.accept()
            connection.close()
            return str(client)

    def drops_router(self, version: int) -> bool:
        return self._connect("router", PUBLIC_ADDRESSES[version]) is None

    def masquerades_vms(self, version: int) -> bool | None:
        """Return None if no connection gets out."""
        client = self._connect("vm1", PUBLIC_ADDRESSES[version])
        return None if client is None else client != VMS[version][0]

    def drops_between_vms(self) -> bool:
        with ExitStack() as stack:
            receivers = []
            for version, (_, address) in VMS.items():
                for kind, port in product(KINDS.values(), PORTS):
                    server = self._open(stack, "vm2", version, kind)
                    server.bind((address, port))
                    if kind == socket.SOCK_STREAM:
                        server.listen()
                    _begin(self._open(stack, "vm1", version, kind), address, port)
                    receivers.append(server)
                icmp, request = (1, "0800f7ff00000000") if version == 4 else (58, "8000000000000000")
                pinger = self._open(stack, "vm1", version, socket.SOCK_RAW, icmp)
                pinger.sendto(bytes.fromhex(request), (address, 0))
                receivers.append(pinger)
            return not _all_receive(receivers)

    def drops_to_group(self, group: str) -> bool:
        """Check whether a VM misses its neighbour's datagram to a group that every machine is in."""
        version = ip_address(group).version
        with ExitStack() as stack:
            server = self._open(stack, "vm2", version, socket.SOCK_DGRAM)
            server.bind(("", 5353))
            sender = self._open(stack, "vm1", version, socket.SOCK_DGRAM)
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            sender.sendto(b"?", (group, 5353))
            return not _all_receive([server])


def _list_set(name: str) -> list[Any]:
    listed = json.loads(run("nft", "--json", f"list set inet vswitchctl-test {name}"))
    return list(listed["nftables"][-1]["set"].get("elem", ()))


def _begin(client: socket.socket, address: str, port: int) -> None:
    with suppress(BlockingIOError):
        client.connect((address, port))
        client.send(b"?")


def _all_receive(receivers: list[socket.socket]) -> bool:
    """A veth device usually delivers a packet before its sender continues, so a short wait is enough."""
    return all(select.select([receiver], [], [], scaled(0.15))[0] for receiver in receivers)
