"""The netlink driver's cache of what each network namespace contains, and its sockets to the namespaces."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import count

from vswitchctl.drivers.netlink import kernel
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import EXIT, LO_INDEX, STATE_GROUPS
from vswitchctl.drivers.netlink.parse import Link
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.resources import ROOT, Owner, RouteSpec, VethEnd, parse_alias
from vswitchctl.model.state.shaping import Shaping
from vswitchctl.runtime.differences import replaced_keys

_DUMP_IDS = count()

_STATES = {group: state for state, group in STATE_GROUPS.items()}


@dataclass(frozen=True, slots=True)
class Contents:
    """Holds the cached devices, addresses and routes of one network namespace.

    - `addresses` has the IP addresses that vswitchctl added, by ifindex.
    - `unchecksummed` lists vswitchctl's veth interfaces that have TX checksum offload turned off.
    - `shapings` has the emulation of each veth interface that has one, by ifindex.
    - `forwarding` is true if the namespace has a TUN device of vswitchctl and forwards IP packets.
    - `dump_id` is new after each netlink dump, which reads the whole namespace. A copy in which only the
      devices of VMs were read again has the same ID.
    - `global_addresses` has the root namespace's global IP addresses that are not on a host port.
    - `added_addresses` is the subset of `global_addresses` that vswitchctl added.
    - `owner` is the object, such as a node, for which this daemon has created the namespace.
    - `external` is the node of a namespace that belongs to another program.
    """

    links: dict[str, Link] = field(default_factory=dict)
    addresses: Mapping[int, frozenset[str]] = field(default_factory=dict)
    routes: frozenset[RouteSpec] = frozenset()
    unchecksummed: frozenset[int] = frozenset()
    shapings: Mapping[int, Shaping] = field(default_factory=dict)
    nsid: int | None = None
    by_index: dict[int, Link] = field(default_factory=dict)
    forwarding: bool = False
    dump_id: int = field(default_factory=_DUMP_IDS.__next__, compare=False)
    global_addresses: Mapping[int, frozenset[str]] = field(default_factory=dict)
    added_addresses: Mapping[int, frozenset[str]] = field(default_factory=dict)
    root: bool = False
    owner: Owner | None = None
    external: Owner | None = None

    @property
    def loopback_up(self) -> bool:
        return LO_INDEX in self.by_index and self.by_index[LO_INDEX].up

    def links_read_since(self, before: Contents) -> list[Link] | None:
        """Return the old and new versions of the devices that were read again, or None after a new dump."""
        if self.dump_id != before.dump_id:
            return None
        links = []
        for index in replaced_keys(before.by_index, self.by_index):
            links += [version.by_index[index] for version in (before, self) if index in version.by_index]
        return links

    def end(self, namespace: str, link: Link) -> VethEnd:
        """Return the current settings of a veth interface, such as its MTU, bridge and addresses.

        In the root namespace, vswitchctl manages the MAC address and the IP addresses only for a host port.
        """
        is_endpoint = namespace != ROOT or link.is_host_side
        # A bridge inside a namespace belongs to the programs that run there.
        master = self.by_index.get(link.master) if namespace == ROOT else None
        return VethEnd(
            namespace,
            link.name,
            link.mtu,
            mac=link.mac if is_endpoint else None,
            # Ignore a master device that is not a Linux bridge, such as `ovs-system`.
            master=master.name if master is not None and master.kind == "bridge" else None,
            # The addresses of a shared NIC are omitted, because `host_addresses.py` manages them.
            addresses=self.addresses.get(link.index, frozenset()) if is_endpoint else frozenset(),
            tx_checksum=link.index not in self.unchecksummed,
            is_exit=link.group == EXIT,
            state=_STATES.get(link.group, "up"),
            emulate=self.shapings.get(link.index),
        )


@dataclass(slots=True)
class HostNamespaces:
    """Holds the netlink sockets and cached state of each network namespace that vswitchctl uses.

    The dictionaries are keyed by namespace name, with '' for the root namespace.

    `names` lists the files in /run/netns that belong to other programs or are left over from a crash.
    The value is the owner of a leftover file, and None for the file of another program.
    `dropped` lists deleted namespaces, so that the driver can close their sockets.
    `inode` is the inode number of the daemon's own network namespace.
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

    def mark(self, owner: Owner, identity: tuple[int, int]) -> kernel.Mark:
        """Return the ownership tag that this daemon writes into the file of a namespace in /run/netns."""
        return kernel.Mark.of(owner.alias, identity, self.inode)

    def marked(self, name: str, identity: tuple[int, int] | None) -> Owner | None:
        """Read the owner from a file in /run/netns, or return None unless this daemon has created the file.

        `identity` is the namespace that is mounted on the file. A crash can leave the file without one.
        Raises ApplyError.
        """
        try:
            mark = kernel.read_mark(name)
        except OSError as error:
            raise ApplyError(f"cannot read the owner of namespace '{name}': {error.strerror}") from error
        if mark is None or mark.daemon != str(self.inode):
            return None
        if identity is not None and not mark.is_about(identity):
            return None
        return parse_alias(mark.alias)

    def is_foreign(self, name: str) -> bool:
        """Return whether the named namespace exists but is not managed by this daemon."""
        return name != ROOT and name in self.names and self.names[name] is None
