"""Protection by libvirt (network filter, isolation, rate limit) that a NIC loses on Open vSwitch. Pure.

Network filters are rules of ebtables and iptables for ports of Linux bridges, isolation is a flag of such a
port, and Open vSwitch removes the ingress qdisc that limits what a guest sends.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from vswitchctl.model.state.domains import Vif, VifKey, VmFacts
from vswitchctl.model.topology import Bridge, Topology, Vm, split_end

UNPLUGGED = (
    "the NIC will not be moved to Open vSwitch when the VM next starts. To prevent this, "
    "declare equivalent protection in the topology for each libvirt feature that the NIC uses "
    "(network filter, port isolation, rate limit)"
)
"""For a NIC that is plugged: a pass takes no new TAP that would lose protection."""


class Lost(NamedTuple):
    """Lost protection. remedy: what to declare in its place."""

    what: str
    remedy: str


def lost_protection(topology: Topology, end: str, vif: Vif) -> Iterator[Lost]:
    """What a virtual machine's interface on an Open vSwitch bridge loses, and no declaration replaces."""
    interface = topology.interface(end)
    if interface is None:
        return
    acls = (
        "add ACLs to the interface with 'acls: NAME'. This interface needs at least one ACL, but the ACL "
        "can allow all traffic"
    )
    if vif.filter and not interface.acls:
        yield Lost(f"libvirt's network filter '{vif.filter}' has no effect on Open vSwitch", acls)
    if vif.isolated and not interface.acls:
        yield Lost("libvirt's port isolation has no effect on Open vSwitch", acls)
    profile = topology.qos.get(interface.qos or "")
    if vif.outbound and (
        profile is None or profile.max_rate is None or profile.max_rate.way(inbound=False) is None
    ):
        yield Lost(
            "libvirt's outbound bandwidth limit has no effect on Open vSwitch",
            (
                f"add 'qos: NAME' to the interface, and set 'max_rate: {{out: {vif.outbound}kbit}}' in that "
                "QoS profile"
            ),
        )


def describe_losses(lost: Iterable[Lost]) -> str:
    """Return a status reason that lists all problems and then all remedies, or '' if nothing is lost."""
    losses = list(lost)
    if not losses:
        return ""
    return f"{join_sentences(one.what for one in losses)}; {join_sentences(one.remedy for one in losses)}"


def join_sentences(sentences: Iterable[str]) -> str:
    """Join the distinct sentences without a semicolon, which is reserved for the start of a remedy."""
    return ". Also, ".join(dict.fromkeys(filter(None, sentences)))


def unprotected(topology: Topology, vms: VmFacts) -> Iterator[tuple[str, Lost]]:
    """Each interface of a virtual machine on an Open vSwitch bridge that loses protection."""
    if not any(vif.filter or vif.isolated or vif.outbound for vif in vms.vifs.values()):
        return
    for link in topology.links:
        for end, other in link.ways:
            name, mac = split_end(end)
            node = topology.nodes.get(name)
            if isinstance(node, Vm) and isinstance(topology.nodes.get(other), Bridge):
                for lost in lost_protection(topology, end, vms.vif(VifKey(node.domain, mac))):
                    yield end, lost
