"""Write or remove a single node of a stored topology, with its links, and no other row."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from vswitchctl.errors import NotFound
from vswitchctl.intent.concurrent_writes import refuse_outdated
from vswitchctl.intent.confirmations import refuse_unconfirmed, unconfirmed_at
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.device_claims import Claims
from vswitchctl.intent.history import Form, Patch, difference, form_of
from vswitchctl.intent.member_rows import unchanged_members
from vswitchctl.intent.node_rows import allocate_numbers, check_node_claims, with_node
from vswitchctl.intent.operations import operations
from vswitchctl.intent.own_rows import members
from vswitchctl.intent.past import Step, added
from vswitchctl.intent.replica import Replica
from vswitchctl.model.document.node_change import NodeChange, entities_at, links_at
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.api_requests import ACTING

MakeChange = Callable[[Stored], NodeChange]
"""Makes the change for the topology as it is stored now, or raises UserError."""


class WriteNodeCommand(IntentCommand):
    """Write or remove one node of a stored topology. result: Stored. Raises NotFound, Conflict, and more."""

    def __init__(
        self, replica: Replica, host: str, topology: str, name: str, change: MakeChange, expected: int | None
    ) -> None:
        """change: runs again after a concurrent write. expected: the generation, None for any."""
        self._replica = replica
        self._host = host
        self._by = ACTING.get()
        self._topology = topology
        self._name = name
        self._change = change
        self._expected = expected
        self._tried = False

    def run_idl(self, txn: Any) -> None:
        self.row = None  # of a run that was overtaken
        part, stored = self._replica.part(self._topology), self._replica.stored(self._topology)
        if part is None or stored is None:
            raise NotFound(
                f"topology '{self._topology}' does not exist",
                "to list the topologies, run: vswitchctl show topologies",
            )
        joined = members(self._replica.tables).get(self._topology, ())
        change = self._change(replace(stored, members=joined))
        topology = change.applied(stored.topology)
        there = stored.topology.nodes.get(self._name)
        same_links = set(links_at(topology, self._name)) == set(links_at(stored.topology, self._name))
        unchanged = there == change.node and same_links
        # A second run that finds its own change followed one with a lost reply.
        if not (self._tried and unchanged):
            refuse_outdated(self._topology, self._expected, stored.generation)
            if there is None and change.node is None:
                raise NotFound(f"topology '{self._topology}' has no node '{self._name}'", "")
            refuse_unconfirmed(unconfirmed_at(self._replica.tables, self._topology, stored.generation))
        self._tried = True
        self.result = stored
        if unchanged:
            return
        others = Claims.of(self._replica.others(self._topology))
        check_node_claims(topology, self._name, part.columns["home"], others)
        numbers = allocate_numbers(change, topology, part, others)
        rows = with_node(part, change, stored, topology, numbers)
        generation = stored.generation + 1
        self.row, self.revision = part.row, part.columns["revision"] + 1
        rows.columns = {**part.columns, "generation": generation, "revision": self.revision}
        self.result = replace(
            stored,
            topology=topology,
            generation=generation,
            zones={**stored.zones, **numbers.zones},
            meters={**stored.meters, **numbers.meters},
        )
        said = "removed" if change.node is None else "added" if there is None else "changed"
        step = Step(
            self._topology, stored.generation, generation, "apply", f"node {self._name} {said}", self._host,
            self._by, undo_of_node(change, stored, topology),
        )  # fmt: skip
        guards = unchanged_members(self._replica.tables, self._topology)
        for operation in (*guards, *operations(rows, part), *added(step, self._replica.past(self._topology))):
            txn.add_op(operation)


def undo_of_node(change: NodeChange, before: Stored, after: Topology) -> Patch:
    """The patch from the document with the change back to `before`, at the cost of the node alone."""
    now = _form(after, change.name, change.sources)
    back = difference(now, _form(before.topology, change.name, before.sources))
    # The order of all nodes would cost as much as the topology: a node that comes back is the last one.
    return {"merge": back["merge"]}


def _form(topology: Topology, name: str, sources: Mapping[str, str]) -> Form:
    """The Form of one node and its links. It has each section, so that a patch of it removes none."""
    node, links = topology.nodes.get(name), links_at(topology, name)
    nodes = {} if node is None else {name: node}
    form = form_of(topology.model_copy(update={"nodes": nodes, "links": links}), {})["topology"]
    return {
        "topology": {section: form.get(section, {}) for section in ("nodes", "links")},
        "sources": {entity: sources[entity] for entity in entities_at(topology, name) if sources.get(entity)},
    }
