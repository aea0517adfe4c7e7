"""Validate the libvirt names and assigned addresses of networks, and the policies of their port groups."""

import re
from collections.abc import Iterator

from vswitchctl.features.acl.checks import check_interface_acls
from vswitchctl.features.libvirt_networks.checks_addresses import check_assigned_addresses
from vswitchctl.features.libvirt_networks.checks_external_dhcp import check_external_dhcp, check_leased_peers
from vswitchctl.features.qos.checks import check_interface_profile
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.value_types import NAME
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP, libvirt_names
from vswitchctl.topology.checks.feature_hooks import CheckHooks
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.loading.marked_data import shown


def check_libvirt_names(subject: Subject) -> Iterator[Issue]:
    """Check that libvirt names are unique, and that each network with port groups has a libvirt name."""
    network_by_name: dict[str, str] = {}
    for name, libvirt_name in libvirt_names(subject.topology).items():
        if not re.fullmatch(NAME, libvirt_name) and not subject.topology.networks[name].adopted:
            remedy = "use at most 63 letters, digits, '_', '.' and '-', and begin with a letter or a digit"
            yield Issue(("networks", name, "libvirt"), f"{shown(libvirt_name)} is not a valid name", remedy)
        if libvirt_name in network_by_name:
            message = (
                f"the libvirt name '{libvirt_name}' is already used by network "
                f"'{network_by_name[libvirt_name]}'"
            )
            yield Issue(
                ("networks", name, "libvirt"), message, "choose another libvirt name with 'libvirt: NAME'"
            )
        network_by_name.setdefault(libvirt_name, name)
    for name, network in subject.topology.networks.items():
        if network.portgroups and network.libvirt is None:
            message = (
                "this network has no libvirt name, so its port groups cannot be used. Port groups apply "
                "only to NICs that join a network through libvirt"
            )
            yield Issue(
                ("networks", name, "portgroups"),
                message,
                "add 'libvirt: true' to the network, or remove the port groups",
            )


def check_default_port_group(subject: Subject) -> Iterator[Issue]:
    """Refuse ACLs from which a VM escapes by naming no port group, unless the file says what it gets."""
    for name, network in subject.topology.networks.items():
        filtered = next((group for group in network.portgroups.values() if group.acls), None)
        if filtered is None or network.libvirt is None or DEFAULT_GROUP in network.portgroups:
            continue
        yield Issue(
            ("networks", name, "portgroups"),
            f"network '{name}' has a port group with ACLs, but a VM that names no port group would get none",
            f"add the port group '{DEFAULT_GROUP}: {{acls: [{', '.join(filtered.acls)}]}}' for such VMs, or "
            f"'{DEFAULT_GROUP}: {{}}' to leave them unfiltered",
            concern=concerning("no-default-port-group", name),
        )


def check_port_group_policy(subject: Subject) -> Iterator[Issue]:
    """Check the ACLs and the QoS profile of each port group with the same rules as for an interface."""
    for group in subject.port_groups:
        if group.interface.acls:
            yield from check_interface_acls(subject, group, (*group.path, "acls"))
        yield from check_interface_profile(subject, group, None)


HOOKS = CheckHooks(
    layout=(check_libvirt_names, check_assigned_addresses, check_external_dhcp),
    policy=(check_port_group_policy, check_leased_peers),
    tightened=(check_default_port_group,),
)
