"""Represent the VMs of port groups in a topology, so that the checks of queues can count them."""

from __future__ import annotations

from typing import Final

from vswitchctl.model.identifiers import split_end
from vswitchctl.model.topology import Link, Node, Topology
from vswitchctl.topology.checks.subject import Subject

_SENDER: Final = "/out"
_RECEIVER: Final = "/in"


def with_stand_ins(subject: Subject) -> Topology:
    """Return the topology with a stand-in for each port group that needs queues.

    A stand-in is a node with the name 'NETWORK/GROUP'. On each bridge where VMs can join, it has one
    interface that sends and another that receives, because two VMs of a port group can send to each other.
    """
    topology = subject.topology
    nodes = dict[str, Node]()
    links = list[Link]()
    for group in subject.port_groups:
        profile = topology.qos.get(group.interface.qos or "")
        if profile is None or (profile.min_rate is None and profile.mechanism != "queue"):
            continue
        bridges = {}
        for bridge in subject.joining_bridges.of(group.interface.network):
            bridges[bridge + _SENDER] = bridge
            bridges[bridge + _RECEIVER] = bridge
        interfaces = dict.fromkeys(bridges, group.interface)
        nodes[group.end] = group.node.model_copy(update={"interfaces": interfaces})
        links += [Link.model_construct(ends=(f"{group.end}:{name}", bridges[name])) for name in bridges]
    if not nodes:
        return topology
    return topology.model_copy(
        update={"nodes": {**topology.nodes, **nodes}, "links": (*topology.links, *links)}
    )


def can_send(end: str) -> bool:
    return not end.endswith(_RECEIVER)


def can_receive(end: str) -> bool:
    return not end.endswith(_SENDER)


def find_user(end: str) -> str:
    """Return the port group for the interface of a stand-in, and any other name unchanged."""
    return end if can_send(end) and can_receive(end) else split_end(end).node


def describe_end(end: str) -> str:
    """Name an endpoint or the interface of a stand-in for a message."""
    if find_user(end) == end:
        return f"endpoint '{end}'"
    group, interface = split_end(end)
    return f"a VM of port group '{group}' on bridge '{interface.partition('/')[0]}'"
