"""Refuse a single node that this host cannot have, before it is stored: nothing of it is left behind."""

from __future__ import annotations

from dataclasses import replace

from vswitchctl.diagnostics.inventory.declared import find
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.topology import split_end
from vswitchctl.planning.refuse import refuse_bypassed, refuse_conflicts, refuse_taken_nics
from vswitchctl.planning.vm_protection import refuse_lost_protection
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.single_node import change_of


class NodeCheck:
    """Thread-safe: holds the loop's lock while it reads the host."""

    def __init__(self, store: Database, loop: LoopHandle) -> None:
        self._store = store
        self._loop = loop

    def check(self, topology: str, name: str, document: NodeDocument) -> None:
        """Raise Conflict where a device is foreign, or a NIC would lose protection; else as `change_of`."""
        intent, loop = self._store.read(), self._loop
        stored = find(intent, topology)
        change = change_of(stored.declared, name, document)
        after = change.applied(stored.declared)
        names = {name, *(split_end(end)[0] for link in change.links for end in link.ends)}
        nodes = {one: node for one, node in after.nodes.items() if one in names}
        alone = after.model_copy(update={"nodes": nodes, "links": change.links})
        candidate = replace(stored, topology=alone, document=None, members=())
        with loop.paused():
            ovs = loop.ovs.read()
            netlink = loop.preview.read_netlink(ovs)
            vms = loop.preview.facts(ovs, netlink).vms
        refuse_conflicts(candidate, intent, netlink, ovs, loop.host)
        here = local_part(alone, loop.host, stored.home)
        refuse_lost_protection(here, stored.declared, vms)
        refuse_bypassed(here, vms)
        refuse_taken_nics(here, intent, vms)
