"""Check that the MTU of a network does not depend on where VMs join."""

from collections.abc import Iterator

from vswitchctl.model.concerns import concerning
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.graph.mtu import find_mtus_after_joining, network_mtus


def check_mtus_after_joining(subject: Subject) -> Iterator[Issue]:
    """Warn if a network's MTU will drop when joining VMs spread it, or its router, over several hosts.

    That can happen only to a network with `local_mtu`.
    """
    topology = subject.topology
    if subject.lacks("hosts") or not any(network.libvirt for network in topology.networks.values()):
        return
    current = network_mtus(topology)
    for name, mtu in find_mtus_after_joining(topology, subject.joining_bridges.of).items():
        if mtu >= current[name]:
            continue
        # A network that has only uplinks has no interface whose MTU could drop.
        if topology.networks[name].libvirt or any(":" in end for end in subject.wires.attached[name]):
            message = (
                f"the MTU of network '{name}' will drop from {current[name]} to {mtu} without a plan when "
                "VMs join on further hosts, because of the tunnels. Running VMs then lose large packets"
            )
            remedy = f"set 'mtu: {mtu}' in the network, or raise the MTU of the underlay and the hosts' 'mtu'"
            yield Issue(
                ("networks", name, "mtu"),
                message,
                remedy,
                "warning",
                concerning("mtu-drops", name, extent=current[name] - mtu),
            )
