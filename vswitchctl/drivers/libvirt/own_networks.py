"""Networks that vswitchctl defines in libvirt, so that domains can name them.

Each is a Linux bridge that libvirt itself makes whenever it starts, and which leads nowhere: an "isolated"
network without an address, so libvirt starts no dnsmasq for it. Its ports are isolated from one another, so a
guest has no network until its TAP is plugged. libvirt's "Network XML format" has the elements.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Any
from xml.sax.saxutils import escape, quoteattr

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.errors import Conflict, UserError
from vswitchctl.model.state.members import DEFAULT_GROUP, OwnNetwork, is_ours


def network_xml(network: OwnNetwork) -> str:
    """Its definition."""
    groups = "".join(map(_portgroup, network.portgroups))
    return (
        f"<network><name>{escape(network.name)}</name><uuid>{network.uuid}</uuid>"
        f"<bridge name={quoteattr(network.bridge)} stp='off' delay='0'/><mtu size='{network.mtu}'/>"
        f"<port isolated='yes'/>{groups}</network>"
    )


def _portgroup(name: str) -> str:
    default = " default='yes'" if name == DEFAULT_GROUP else ""
    return f"<portgroup name={quoteattr(name)}{default}/>"


def define(uri: str, network: OwnNetwork) -> None:
    """Define, autostart and start a network, or change its port groups.

    Raises Conflict where another one has its name, UserError where libvirt refuses it.
    """
    with _writable(uri, network.name) as connection:
        there = {one.name(): one for one in connection.listAllNetworks()}.get(network.name)
        if there is not None and not is_ours(there.UUIDString()):
            raise foreign(network.name)
        if there is not None and there.UUIDString() != network.uuid:
            _remove(there)
        handle = connection.networkDefineXML(network_xml(network))
        handle.setAutostart(1)
        if handle.isActive():
            _update_groups(handle, network)
        else:
            handle.create()


def foreign(name: str) -> Conflict:
    """The error where a foreign network has the name already."""
    return Conflict(
        f"libvirt already has a network '{name}' that vswitchctl did not create",
        (
            "write 'libvirt: NAME' in the topology to give the network another name in libvirt, or delete "
            f"the existing libvirt network: virsh net-undefine {name}"
        ),
    )


def remove(uri: str, uuids: Collection[str]) -> None:
    """Remove networks of ours. Raises UserError where libvirt refuses it."""
    with _writable(uri, "") as connection:
        for network in connection.listAllNetworks():
            if network.UUIDString() in uuids and is_ours(network.UUIDString()):
                _remove(network)


def _remove(network: Any) -> None:
    if network.isActive():
        network.destroy()
    if network.isPersistent():
        network.undefine()


def _update_groups(handle: Any, network: OwnNetwork) -> None:
    """Change the port groups of a network that runs: its definition is of its next start."""
    there = set(xml.network(handle.XMLDesc(0)).portgroups)
    section, live = libvirt.VIR_NETWORK_SECTION_PORTGROUP, libvirt.VIR_NETWORK_UPDATE_AFFECT_LIVE
    for name in sorted(there.symmetric_difference(network.portgroups)):
        command = libvirt.VIR_NETWORK_UPDATE_COMMAND_DELETE
        if name not in there:
            command = libvirt.VIR_NETWORK_UPDATE_COMMAND_ADD_LAST
        handle.update(command, section, -1, _portgroup(name), live)


@contextmanager
def _writable(uri: str, name: str) -> Iterator[Any]:
    """A temporary connection: the permanent one is read-only."""
    action = f"change network '{name}'" if name else "delete a network"
    try:
        connection = libvirt.open(uri)
        try:
            yield connection
        finally:
            connection.close()
    except libvirt.libvirtError as error:
        raise UserError(f"libvirt at {uri} refused to {action}: {error}") from error
