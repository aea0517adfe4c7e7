"""Checks of networks in libvirt, and of the policy of NICs that join them there."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.features.acl.checks import interface_acls
from vswitchctl.features.qos.checks import interface_profile
from vswitchctl.model.state.members import libvirt_names
from vswitchctl.model.topology import Interface, Vm
from vswitchctl.topology.checks.feature_hooks import CheckHooks
from vswitchctl.topology.checks.subject import Issue, Placed, Subject


def names(subject: Subject) -> Iterator[Issue]:
    """Two networks have different names in libvirt; one without a name there has no port groups."""
    seen: dict[str, str] = {}
    for name, known_as in libvirt_names(subject.topology).items():
        if known_as in seen:
            message = f"the libvirt name '{known_as}' is already used by network '{seen[known_as]}'"
            yield Issue(
                ("networks", name, "libvirt"), message, "choose another libvirt name with 'libvirt: NAME'"
            )
        seen.setdefault(known_as, name)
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


def policy(subject: Subject) -> Iterator[Issue]:
    """The ACLs and the rate profile of a port group are checked as those of an interface with them."""
    for name, network in subject.topology.networks.items():
        for group_name, group in network.portgroups.items():
            member = Placed(
                f"{name}/{group_name}",
                ("networks", name, "portgroups", group_name),
                Vm(kind="vm", tenant=network.tenant, domain=group_name),
                Interface(network=name, acls=group.acls, qos=group.qos),
            )
            if group.acls:
                yield from interface_acls(subject, member, (*member.path, "acls"))
            yield from interface_profile(subject, member, None)


HOOKS = CheckHooks(layout=(names,), policy=(policy,))
