"""Choose the destination host of each VM and namespace in an evacuation."""

from collections import Counter
from collections.abc import Mapping, Set


def assign_destinations(goals: Mapping[str, Set[str]]) -> dict[str, str]:
    """Assign a destination host to each VM, and spread the VMs evenly over the hosts.

    `goals` maps each VM or namespace to its possible destinations. The VMs with the fewest choices are placed
    first, and a VM without any choice gets ''. The result is deterministic.
    """
    load = Counter[str]()
    host_of = dict[str, str]()
    for guest in sorted(goals, key=lambda guest: (len(goals[guest]), guest)):
        host_of[guest] = min(goals[guest], key=lambda host: (load[host], host), default="")
        load[host_of[guest]] += 1
    return {guest: host_of[guest] for guest in goals}
