"""Validate a topology, and allocate its IP addresses, VLAN tags, conntrack zones, meter IDs and VNIs.

This module does not examine the network configuration of any host.
"""

from __future__ import annotations

from vswitchctl.intent.allocation import allocate_rules
from vswitchctl.memo import Latest
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.planning.feature_hooks import ReadHosts
from vswitchctl.planning.older_hosts import refuse_new_keys
from vswitchctl.planning.predicted_allocation import CandidateNumbers
from vswitchctl.planning.proposal import Proposal
from vswitchctl.planning.refuse import refuse_in_cluster, refuse_invalid
from vswitchctl.topology.addresses.automatic import with_chosen_addresses
from vswitchctl.topology.layout_and_policy import LayoutSplitter
from vswitchctl.topology.members import addresses, with_members
from vswitchctl.topology.object_reuse import reuse_unchanged_objects
from vswitchctl.topology.queries.current_hosts import apply_migrations
from vswitchctl.topology.standalone_nodes import standalone_nodes, with_standalone_nodes


def with_members_and_moves(candidate: Stored, known: Stored | None) -> Stored:
    """Copy the runtime information about VMs from the stored topology to the proposed topology.

    This information says which VMs have migrated, and which VMs are attached to a network by their
    libvirt XML instead of the topology file.
    """
    return (
        candidate if known is None else apply_migrations(with_members(candidate, known.members), known.moves)
    )


class Proposer:
    """Validates a submitted topology, and computes the version that would be stored (a `Proposal`).

    The last result is cached, so the `apply` command can reuse the result of the preceding `plan`.
    """

    def __init__(self, host: str, read_hosts: ReadHosts) -> None:
        self._host = host
        self._read_hosts = read_hosts
        self._splitter, self._numbers = LayoutSplitter(), CandidateNumbers()
        self._refuse_invalid = Latest(refuse_invalid)
        self._allocated = Latest(self._allocate, lambda document, intent: (document, *intent.values()))

    def __call__(self, document: TopologyDocument, intent: Intent) -> Proposal:
        """Validate a topology document, and return the topology with its addresses and IDs allocated.

        Raise InvalidTopology if the document is invalid. Raise Conflict if a host's vswitchctl release is too
        old for the topology, or if there are not enough free VLAN tags, conntrack zones, meter IDs or VNIs.
        """
        topology, stored = document.topology, intent.get(document.topology.name)
        self._refuse_invalid(topology, None if document.exact else stored)
        refuse_in_cluster(topology, stored, self._read_hosts)
        home, before = ("", None) if stored is None else (stored.home, stored.declared)
        refuse_new_keys(topology, home or self._host, self._read_hosts, before)
        return self._allocated(document, intent)

    def _allocate(self, document: TopologyDocument, intent: Intent) -> Proposal:
        topology, stored = document.topology, intent.get(document.topology.name)
        base = stored or Stored(topology, 0, {})
        kept = () if document.exact else standalone_nodes(topology, base.declared)
        topology = with_standalone_nodes(topology, base.declared) if kept else topology
        addressed = with_chosen_addresses(topology, base.declared, addresses(base.members))
        # Share unchanged objects with the stored topology, so that later comparisons are fast.
        topology = topology if addressed is topology else reuse_unchanged_objects(addressed, base.declared)
        home = base.home or self._host
        tags, zones, meters, vnis = self._numbers(self._splitter.layout(topology), base, home, intent)
        declared = Stored(
            topology,
            base.generation,
            tags,
            document.sources,
            zones,
            meters,
            vnis,
            home,
            failed=base.failed,
            places=allocate_rules(topology, stored),
        )
        return Proposal(stored, declared, with_members_and_moves(declared, stored), kept)
