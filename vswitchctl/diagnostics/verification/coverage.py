"""Record which endpoints and links the packets of `verify` have reached, and say what was left out."""

from collections.abc import Mapping

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.model.entity_id import Section
from vswitchctl.runtime.plurals import counted
from vswitchctl.topology.similar_names import list_some


class Coverage:
    """The endpoints and the links between bridges that no unicast packet has been traced over yet."""

    def __init__(self, names: HostNames, topology: str) -> None:
        self._link_by_port = _find_links(names, topology)
        self.endpoints = set[str]()
        self.links = set(self._link_by_port.values())

    def note(self, source: str, to: str, walk: Walk) -> None:
        self.endpoints.difference_update((source, to))
        for output in walk.outputs.values():
            self.links.discard(self._link_by_port.get((output.bridge, output.port), ""))

    def describe(self) -> str:
        gaps = []
        for noun, names in (("endpoint", self.endpoints), ("link", self.links)):
            if names:
                gaps.append(f"{counted(len(names), noun)} ({list_some(sorted(names))})")
        if gaps:
            return f"the traced packets miss {' and '.join(gaps)}"
        return "every endpoint and every link is traced"


def _find_links(names: HostNames, topology: str) -> Mapping[tuple[str, int], str]:
    """Return the name of the link at each port that leads to another bridge."""
    links = {}
    for port, peer in names.port_peers.items():
        owner = names.port_owners[port]
        if owner.topology == topology and peer in names.bridges:
            links[port] = Section.LINKS.name_of(owner.entity)
    return links
