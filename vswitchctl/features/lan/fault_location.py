"""Decide from the probes through an uplink whether a fault is at this uplink, or at another host's.

A probe that gets no reply says nothing about the place of the fault. A host therefore blames its own uplink
only if nothing replies to it, while a witness reports that the LAN works and only this uplink is missing.

An uplink can keep its carrier and still lose one direction, one VLAN or everything. A host blames its own
uplink in a network only if both of these hold:

- In two rounds of probes, neither another host nor a next hop replies to it.
- A *witness* misses this uplink, although a third host or a next hop replies to the witness in that network.
  If the uplink is silent in all of its networks, a witness in any one is enough.

A dead peer or router leaves no witness, or leaves a reply, and so moves nothing. A host that stops hearing a
peer sends it a notice, so that both probe at once if only one direction has failed. Next hops get ARP
requests or neighbour solicitations from the probes' own MAC address and a link-local address, which works on
an avoided uplink too.

Some routers ignore an ARP request from outside their subnet. A next hop that has not answered one since the
daemon's start therefore also gets an ARP probe from 0.0.0.0, and after an unanswered attempt none for a
minute. It can take the probe for a conflict if it boots at that moment, which needs an outside network in
which no other host replies.

The host reports a silent uplink only in the networks that have a detour, so these reports never make all
uplinks fail. The detour lasts until the uplink gets a reply, even if the witness disappears or the daemon
restarts. Without a detour, the verdict only keeps the host from running the gateway. It then needs a next
hop, because the report of a dead witness stays in the database, and nothing else could end the verdict.
"""

from collections.abc import Collection, Iterator, Mapping

from vswitchctl.features.lan.peer_reach import Survey
from vswitchctl.model.state.uplink_findings import ALL_NETWORKS, MissedUplink


def find_own_faults(
    survey: Survey, accused: Collection[str], former: frozenset[str], detours: frozenset[str]
) -> frozenset[str]:
    """Return the networks in which the probed uplink is at fault.

    - `accused` lists the networks in which a witness misses the uplink.
    - `former` is the previous result.
    - `detours` lists the networks that another path joins to the LAN.
    """
    probed = survey.networks
    is_dead = survey.silent == probed
    located = probed if is_dead and ALL_NETWORKS in accused else survey.silent.intersection(accused)
    # The report of a witness outlasts its host. Without a next hop or a live tunnel to a peer, the uplink
    # might therefore never get the reply that ends its verdict.
    can_recover = detours.union(survey.next_hops)
    if located != probed or can_recover.isdisjoint(located):
        located &= can_recover
    # A detour stays until the uplink gets a reply, so that the loss of the witness moves no traffic. One
    # reply ends it in all networks of a dead port, because the rest of the silence may have another cause.
    has_revived = former >= probed and bool(survey.replying)
    kept = frozenset() if has_revived else (former & detours) - survey.replying
    return located | kept


def find_missed_uplinks(
    survey: Survey, witness: str, expected: Mapping[str, Collection[str]]
) -> Iterator[MissedUplink]:
    """Yield the uplinks that do not reply, although the LAN works for the probed uplink `witness`.

    `expected` holds the networks in which each of the other uplinks is in use.
    """
    if not survey.connected:
        return
    for uplink, networks in expected.items():
        missing = {network for network in networks if (network, uplink) in survey.failed}
        if missing and len(missing) == len(networks):
            yield MissedUplink(witness, uplink, ALL_NETWORKS)
            continue
        for network in missing & survey.connected:
            yield MissedUplink(witness, uplink, network)
