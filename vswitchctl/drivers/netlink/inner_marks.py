"""Decide which ownership tags count inside a named namespace, whose programs can write any alias.

A namespace belongs to vswitchctl only if the file on which it is mounted says so. That file also identifies
the namespace and the daemon, and the daemon reads it through a private bind mount from `open_tree(2)`. A
second name of the same namespace has an empty file, and is foreign. The alias of the loopback device repeats
the owner for people and for earlier releases, but decides nothing.

The alias of a device in a namespace counts if its veth peer in the host's namespace has the same one. In a
namespace that vswitchctl has created, it also counts if it names that namespace's own node, or one of its
links whose outer end has lost its mark. Any other alias is ignored. In an external namespace, a route is ours
only if it has our protocol number and uses our interface.

After a restart, the daemon finds an external namespace by the marked peers in the host's namespace.
"""

from collections.abc import Iterable
from dataclasses import replace

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.namespace_cache import Contents
from vswitchctl.drivers.netlink.parse import Link
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import Owner


def without_false_tag(link: Link, namespace: str, channel: Channel, root: Contents) -> Link:
    """Return a device of a named namespace, without its alias and group if they make a false claim."""
    if link.marked is None:
        is_false = link.unfinished and channel.owner is None
    elif link.marked == _owner_of_peer(link, channel, root):
        is_false = False
    else:
        is_false = not _concerns_only(link.marked, namespace, channel.owner, root)
    return replace(link, alias="", group=0) if is_false else link


def find_external_node(
    links: Iterable[Link], namespace: str, channel: Channel, root: Contents
) -> Owner | None:
    """Return the node that has an interface in another program's namespace, and that is named like it.

    The name matters, because the namespace may have further names.
    """
    for link in links:
        owner = _owner_of_peer(link, channel, root)
        if owner is not None and _is_link_of(owner, namespace):
            return Owner(owner.topology, Section.NODES.id(namespace))
    return None


def _owner_of_peer(link: Link, channel: Channel, root: Contents) -> Owner | None:
    """Return the owner of the veth device in the root namespace whose peer is `link`."""
    peer = root.by_index.get(link.peer)
    if peer is None or channel.nsid is None:
        return None
    return peer.owner if (peer.peer_nsid, peer.peer) == (channel.nsid, link.index) else None


def _concerns_only(tag: Owner, namespace: str, owner: Owner | None, root: Contents) -> bool:
    """Check whether a tag names the namespace's owner, or one of its links that has no tagged end outside."""
    if owner is None or tag.topology != owner.topology:
        return False
    if tag == owner:
        return True
    is_own_link = _is_link_of(tag, namespace) or tag.entity.startswith(f"{owner.entity}/")
    return is_own_link and not any(link.owner == tag for link in root.by_index.values())


def _is_link_of(owner: Owner, node: str) -> bool:
    # The name of a link consists of its ends, as in 'box:eth0--br0'.
    return Section.LINKS.has(owner.entity) and f"--{node}:" in f"--{Section.LINKS.name_of(owner.entity)}"
