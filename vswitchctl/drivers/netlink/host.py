"""State shared by the netlink driver and its changes: open channels, cached contents, namespace owners."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from vswitchctl.drivers.netlink import kernel
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import LO_INDEX
from vswitchctl.drivers.netlink.parse import Link
from vswitchctl.model.state.resources import ROOT, Owner, RouteSpec, VethEnd, parse_alias


@dataclass(frozen=True, slots=True)
class Contents:
    """One namespace. links: by device name. addresses: ifindex -> those with our mark.

    nsid: its id in the driver's namespace. unchecksummed: ifindexes of owned veth ends without TX offload.
    forwarding: it forwards IPv4 and IPv6; read only where there is an owned TUN device.
    but_taps: the same object as long as only TAPs are read again.
    everyones: ifindex -> all global addresses; given: those of them with our mark. Both are read in the root
    namespace alone.
    """

    links: dict[str, Link] = field(default_factory=dict)
    addresses: Mapping[int, frozenset[str]] = field(default_factory=dict)
    routes: frozenset[RouteSpec] = frozenset()
    unchecksummed: frozenset[int] = frozenset()
    nsid: int | None = None
    by_index: dict[int, Link] = field(default_factory=dict)
    forwarding: bool = False
    but_taps: object = field(default_factory=object, compare=False)
    everyones: Mapping[int, frozenset[str]] = field(default_factory=dict)
    given: Mapping[int, frozenset[str]] = field(default_factory=dict)
    root: bool = False

    @property
    def owner(self) -> Owner | None:
        """The owner of a namespace, by the alias of its loopback device."""
        loopback = self.by_index.get(LO_INDEX)
        return parse_alias(loopback.alias) if loopback is not None else None

    @property
    def loopback_up(self) -> bool:
        return LO_INDEX in self.by_index and self.by_index[LO_INDEX].up

    def end(self, namespace: str, link: Link) -> VethEnd:
        """A veth end as a spec. Without a MAC in the root namespace, where the kernel chooses it."""
        master = self.by_index.get(link.master)
        return VethEnd(
            namespace,
            link.name,
            link.mtu,
            mac=link.mac if namespace != ROOT else None,
            # Open vSwitch's kernel datapath is a master, too, and is left out.
            master=master.name if master is not None and master.kind == "bridge" else None,
            # In the root namespace an address is the host's own: see `host_addresses.py`.
            addresses=frozenset() if namespace == ROOT else self.addresses.get(link.index, frozenset()),
            tx_checksum=link.index not in self.unchecksummed,
        )


@dataclass(slots=True)
class HostNamespaces:
    """The driver's own network namespace, as '', and owned named ones.

    names: further names under /run/netns: None for a foreign namespace, an owner where a crash left only the
    name of an owned one. dropped: namespaces with channels to be closed.
    """

    channels: dict[str, Channel] = field(default_factory=dict)
    contents: dict[str, Contents] = field(default_factory=dict)
    names: dict[str, Owner | None] = field(default_factory=dict)
    dropped: set[str] = field(default_factory=set)
    inode: int = field(default_factory=kernel.own_namespace)

    def link(self, namespace: str, name: str) -> Link | None:
        """The device as last read, owned or foreign."""
        inside = self.contents.get(namespace)
        return inside.links.get(name) if inside is not None else None

    def mark(self, owner: Owner) -> str:
        """The ownership mark in the file beneath a namespace's mount: the owner, and the host's namespace."""
        return f"{owner.alias} {self.inode}"

    def marked(self, name: str) -> Owner | None:
        """The owner of a name without a namespace; None where it is not of this host."""
        alias, _, inode = kernel.read_mark(name).rpartition(" ")
        return parse_alias(alias) if inode == str(self.inode) else None

    def is_foreign(self, name: str) -> bool:
        """Whether a name under /run/netns is a foreign namespace."""
        return name != ROOT and name in self.names and self.names[name] is None
