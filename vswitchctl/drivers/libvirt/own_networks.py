"""Define placeholder networks in libvirt, so that a VM's XML can refer to a vswitchctl network.

libvirt attaches a starting VM to the placeholder, which is a Linux bridge with isolated ports. The VM has no
connectivity until the daemon moves its TAP device to Open vSwitch. The placeholder has no IP address, so
libvirt starts no dnsmasq for it.

libvirt's "Network XML format" describes the XML elements.
"""

from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from xml.sax.saxutils import escape, quoteattr

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.errors import Conflict, UserError
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP, ManagedLibvirtNetwork, is_ours
from vswitchctl.shell_words import shell_command


def network_xml(network: ManagedLibvirtNetwork) -> str:
    """Return the XML that defines the network in libvirt."""
    groups = "".join(map(_portgroup, network.portgroups))
    return (
        f"<network><name>{escape(network.name)}</name><uuid>{network.uuid}</uuid>"
        f"<bridge name={quoteattr(network.bridge)} stp='off' delay='0'/><mtu size='{network.mtu}'/>"
        f"<port isolated='yes'/>{groups}</network>"
    )


def _portgroup(name: str) -> str:
    default = " default='yes'" if name == DEFAULT_GROUP else ""
    return f"<portgroup name={quoteattr(name)}{default}/>"


def define(uri: str, network: ManagedLibvirtNetwork) -> None:
    """Define and start a libvirt network with autostart, or update a running network's port groups.

    Raises Conflict if the name belongs to a network that vswitchctl did not create, and UserError if libvirt
    refuses the change.
    """
    with _open_writable(uri, network.name) as connection:
        by_name = {candidate.name(): candidate for candidate in connection.listAllNetworks()}
        existing = by_name.get(network.name)
        if existing is not None and not is_ours(existing.UUIDString()):
            raise name_conflict_error(network.name)
        if existing is not None and existing.UUIDString() != network.uuid:
            _remove(existing)
        handle = connection.networkDefineXML(network_xml(network))
        handle.setAutostart(1)
        if handle.isActive():
            _update_groups(handle, network)
        else:
            handle.create()


def name_conflict_error(name: str) -> Conflict:
    """Return the error for a name conflict with a libvirt network that vswitchctl did not create."""
    return Conflict(
        f"libvirt already has a network '{name}' that vswitchctl did not create",
        (
            "write 'libvirt: NAME' in the topology to give the network another name in libvirt, or delete "
            f"the existing libvirt network: {shell_command('virsh net-undefine', name)}"
        ),
    )


def remove(uri: str, uuids: Collection[str]) -> None:
    """Delete the given libvirt networks if vswitchctl created them.

    Raises UserError if libvirt refuses to delete one of them, but only after it has tried the others.
    """
    # An ExitStack runs all of its callbacks, even if one of them raises an exception.
    with _open_writable(uri, "") as connection, ExitStack() as removals:
        for network in connection.listAllNetworks():
            if network.UUIDString() in uuids and is_ours(network.UUIDString()):
                removals.callback(_remove, network)


def _remove(network: Any) -> None:
    if network.isActive():
        network.destroy()
    if network.isPersistent():
        network.undefine()


def _update_groups(handle: Any, network: ManagedLibvirtNetwork) -> None:
    """Add and delete the port groups of a running libvirt network.

    Redefining the network is not enough, because libvirt applies a new definition only when the network
    restarts.
    """
    current_groups = set(xml.network(handle.XMLDesc(0)).portgroups)
    section = libvirt.VIR_NETWORK_SECTION_PORTGROUP
    live = libvirt.VIR_NETWORK_UPDATE_AFFECT_LIVE
    for name in sorted(current_groups.symmetric_difference(network.portgroups)):
        command = libvirt.VIR_NETWORK_UPDATE_COMMAND_DELETE
        if name not in current_groups:
            command = libvirt.VIR_NETWORK_UPDATE_COMMAND_ADD_LAST
        no_parent_index = -1
        handle.update(command, section, no_parent_index, _portgroup(name), live)


@contextmanager
def _open_writable(uri: str, name: str) -> Iterator[Any]:
    """Open a temporary read-write connection to libvirt. The driver's usual connection is read-only."""
    action = f"change network '{name}'" if name else "delete a network"
    try:
        connection = libvirt.open(uri)
        try:
            yield connection
        finally:
            connection.close()
    except libvirt.libvirtError as error:
        reason = " ".join(str(error).splitlines())  # libvirt quotes the output of iptables.
        raise UserError(f"libvirt at {uri} refused to {action}: {reason}") from error
