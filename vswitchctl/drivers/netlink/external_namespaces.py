"""Join the network namespaces of other programs, in which only a veth interface and its routes are ours.

Such a namespace gets no ownership tag. The driver follows it until its node leaves, and after a restart finds
it again by the veth devices in the root namespace.
"""

import os

from vswitchctl.drivers.netlink import kernel
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.namespace_cache import HostNamespaces
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.resources import OWN_NAMESPACE, parse_alias

NOT_EXTERNAL = "namespace '{}' is not external, because vswitchctl created it"


def enter_external(host: HostNamespaces, name: str, descriptor: int) -> Channel:
    """Move the calling thread into another program's namespace. Raises ApplyError or OSError.

    The checks use the descriptor, because the name may lead elsewhere since the last read.
    """
    identity = kernel.identity(descriptor)
    inode, _ = identity
    if inode == host.inode:
        raise ApplyError(OWN_NAMESPACE.format(name))
    for other, channel in host.channels.items():
        if channel.identity == identity:
            raise ApplyError(f"namespace '{name}' is the same as '{other}', which is already in use")
    mark = kernel.read_mark(name)
    if mark is not None and parse_alias(mark.alias) is not None and mark.is_about(identity):
        raise ApplyError(NOT_EXTERNAL.format(name))
    os.setns(descriptor, os.CLONE_NEWNET)
    channel = Channel(0)
    channel.identity = identity
    return channel
