"""Find the link of an endpoint without reading all links."""

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.model.derived import derived
from vswitchctl.model.document.links import link_name
from vswitchctl.model.document.topology import Topology


class LinkAtEnd(NamedTuple):
    name: str
    peer: str


@derived("links", versions=1)
def links_by_end(topology: Topology) -> Mapping[str, LinkAtEnd]:
    """Map each end to the name of its last link and to the opposite end. An endpoint has only one link."""
    links = {}
    for link in topology.links:
        name = link_name(link)
        for end, peer in link.ways:
            links[end] = LinkAtEnd(name, peer)
    return links
