"""Hold the netlink driver's state: its open sockets, its cache and the owners of namespaces."""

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
    """Holds the cached devices, addresses and routes of one network namespace.

    - `links` maps each device name to the device.
    - `addresses` maps an ifindex to the addresses that vswitchctl has added.
    - `nsid` is the ID that the driver's namespace has assigned to this namespace.
    - `unchecksummed` holds the ifindexes of vswitchctl's veth interfaces without TX checksum offload.
    - `forwarding` is true if the namespace forwards IPv4 and IPv6. The setting is read only if vswitchctl has
      a TUN device in the namespace.
    - `but_taps` is a cache token. It remains the same object as long as only TAP devices are read again.
    - `everyones` maps an ifindex to all global addresses, and `given` to the global addresses that vswitchctl
      has added. Both fields are filled only for the root namespace.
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
        """Return the owner of the namespace, which is stored in the alias of the loopback device."""
        loopback = self.by_index.get(LO_INDEX)
        return parse_alias(loopback.alias) if loopback is not None else None

    @property
    def loopback_up(self) -> bool:
        return LO_INDEX in self.by_index and self.by_index[LO_INDEX].up

    def end(self, namespace: str, link: Link) -> VethEnd:
        """Convert a veth interface to a `VethEnd`.

        In the root namespace the MAC address is omitted, because the kernel chooses it there.
        """
        master = self.by_index.get(link.master)
        return VethEnd(
            namespace,
            link.name,
            link.mtu,
            mac=link.mac if namespace != ROOT else None,
            # Report only a Linux bridge as the master, not the kernel datapath of Open vSwitch.
            master=master.name if master is not None and master.kind == "bridge" else None,
            # Addresses in the root namespace belong to the host, and `host_addresses.py` handles them.
            addresses=frozenset() if namespace == ROOT else self.addresses.get(link.index, frozenset()),
            tx_checksum=link.index not in self.unchecksummed,
        )


@dataclass(slots=True)
class HostNamespaces:
    """Holds the state of the root namespace and of the named namespaces that vswitchctl manages.

    The root namespace is the namespace in which the driver runs. Its name is the empty string.

    `names` holds the other entries of /run/netns. The value is None for a namespace of another program. The
    value is an owner if a crash left a file of vswitchctl without a mounted namespace.

    `dropped` holds the deleted namespaces whose channels must still be closed.
    """

    channels: dict[str, Channel] = field(default_factory=dict)
    contents: dict[str, Contents] = field(default_factory=dict)
    names: dict[str, Owner | None] = field(default_factory=dict)
    dropped: set[str] = field(default_factory=set)
    inode: int = field(default_factory=kernel.current_namespace_inode)

    def link(self, namespace: str, name: str) -> Link | None:
        """Return the named device from the cache, whether or not vswitchctl manages the device."""
        contents = self.contents.get(namespace)
        return contents.links.get(name) if contents is not None else None

    def mark(self, owner: Owner) -> str:
        """Return the ownership mark that is written into a namespace's file under /run/netns.

        The mark consists of the owner and the inode number of the host's root namespace.
        """
        return f"{owner.alias} {self.inode}"

    def marked(self, name: str) -> Owner | None:
        """Return the owner of an unmounted file in /run/netns, or None if this host did not create it."""
        alias, _, inode = kernel.read_mark(name).rpartition(" ")
        return parse_alias(alias) if inode == str(self.inode) else None

    def is_foreign(self, name: str) -> bool:
        """Return whether the named namespace exists but is not managed by this daemon."""
        return name != ROOT and name in self.names and self.names[name] is None
