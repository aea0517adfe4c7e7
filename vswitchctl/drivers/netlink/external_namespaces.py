"""Join the network namespaces of other programs, in which only a veth interface and its routes are ours.

Such a namespace gets no ownership tag. The driver follows it for as long as it contains such an interface.
"""

from __future__ import annotations

import os
from contextlib import ExitStack, closing
from dataclasses import replace

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.host import Contents, HostNamespaces
from vswitchctl.drivers.netlink.parse import Link
from vswitchctl.drivers.netlink.reader import read_contents
from vswitchctl.drivers.syscalls import setns
from vswitchctl.errors import ApplyError
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import OWN_NAMESPACE, Owner


def enter_external(host: HostNamespaces, name: str, descriptor: int) -> tuple[Channel, Contents]:
    """Move the calling thread into another program's namespace, and read it. Raises ApplyError or OSError.

    The checks use the descriptor, because the name may lead elsewhere since the last read.
    """
    status = os.fstat(descriptor)
    identity = status.st_ino, status.st_ctime_ns
    if status.st_ino == host.inode:
        raise ApplyError(OWN_NAMESPACE.format(name))
    for other, channel in host.channels.items():
        if channel.identity == identity:
            raise ApplyError(f"namespace '{name}' is the same as '{other}', which is already in use")
    setns(descriptor)
    with ExitStack() as unfinished:
        channel = unfinished.enter_context(closing(Channel(0)))
        channel.identity = identity
        contents = read_contents(channel, name)
        if contents.owner is not None:
            raise ApplyError(f"namespace '{name}' is not external, because vswitchctl created it")
        unfinished.pop_all()
    return channel, contents


def as_external(name: str, contents: Contents, root: Contents) -> Contents:
    """Return the contents of another program's namespace, without the tags that this daemon did not set.

    The program can write any alias, and the namespace may have further names.
    """
    by_index = {}
    node = None
    for index, link in contents.by_index.items():
        if link.owner is not None and _is_our_end(name, link, contents, root):
            node = Owner(link.owner.topology, Section.NODES.id(name))
            by_index[index] = link
        else:
            by_index[index] = replace(link, alias="", group=0)
    links = {link.name: link for link in by_index.values()}
    return replace(contents, by_index=by_index, links=links, external=node)


def _is_our_end(name: str, link: Link, contents: Contents, root: Contents) -> bool:
    peer = root.by_index.get(link.peer)
    if peer is None or peer.owner is None or peer.owner != link.owner:
        return False
    if contents.nsid is None or (peer.peer_nsid, peer.peer) != (contents.nsid, link.index):
        return False
    # The name of a link consists of its ends, as in 'box:eth0--br0'.
    return f"--{name}:{link.name}--" in f"--{Section.LINKS.name_of(peer.owner.entity)}--"
