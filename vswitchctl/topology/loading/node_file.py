"""Reads one node with interfaces, and its links, from a file: by itself, or from a topology file."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path as FilePath
from typing import Any

from vswitchctl.errors import InvalidTopology
from vswitchctl.model.document.node_change import NodeDocument, is_of
from vswitchctl.model.topology import EndpointNode
from vswitchctl.topology.document import Finding, in_order
from vswitchctl.topology.loading.marked_data import MarkedDict, Place, mark
from vswitchctl.topology.loading.model_validation import check_shape
from vswitchctl.topology.loading.policy_file import read_source
from vswitchctl.topology.short_forms import expand
from vswitchctl.topology.short_forms.expansion import ENDPOINT_KINDS


def load_node(
    path: FilePath, name: str, stored_tenants: Callable[[], Collection[str]] = tuple
) -> tuple[NodeDocument, str]:
    """Return the node of that name, and its 'file:line'. The daemon checks the meaning of the node.

    The file is a topology file, or has the keys of the node alone, with `links` among them or beside `node`.
    `stored_tenants` returns the tenants of the topology that the node is for. It is called only if the file
    does not determine the node's tenant. Raises InvalidTopology with every error in the node's shape.
    """
    source = read_source(path)
    data, links = _parts(source.data, name)
    if data is None and not source.findings:
        source.error(
            0,
            ("nodes",),
            f"the file does not define node '{name}'",
            (
                "write the node under the key 'nodes'. Alternatively, use a file that contains only the "
                "settings of this node"
            ),
        )
    if data is None or source.findings:
        raise InvalidTopology(in_order(source.findings))
    whole, nodes = MarkedDict(source.place), MarkedDict(source.place)
    place = data.place if isinstance(data, MarkedDict) else source.place
    nodes.put(name, data, place)
    whole.put("name", "node", source.place)
    whole.put("nodes", nodes, source.place)
    if links is not None:
        whole.put("links", links, source.place)
    if isinstance(data, MarkedDict) and data.get("kind") in ENDPOINT_KINDS and "tenant" not in data:
        whole.put("tenants", _tenants(source.data, stored_tenants), source.place)
    expansion = expand(whole, partial=True)
    shape = check_shape(expansion.data, source.place)
    shape.findings += [finding for finding in expansion.findings if finding.severity == "error"]
    node = shape.topology.nodes.get(name) if shape.topology is not None else None
    if node is not None and not isinstance(node, EndpointNode) and not shape.findings:
        shape.findings.append(_not_alone(name, node.kind, place))
    if shape.topology is None or not isinstance(node, EndpointNode) or shape.findings:
        raise InvalidTopology(in_order(shape.findings))
    own = tuple(link for link in shape.topology.links if is_of(link, name) and link.kind != "vlan")
    return NodeDocument(node=node, links=own if own or links is not None else None), str(place)


def _tenants(file: MarkedDict, stored_tenants: Callable[[], Collection[str]]) -> Any:
    """Return the tenants of a topology file, or the tenants of the stored topology for any other file."""
    is_topology = "nodes" in file and ("name" in file or "tenants" in file)
    tenants = expand(file).data.get("tenants") if is_topology else None
    return tenants or mark({tenant: {} for tenant in stored_tenants()}, file.place)


def _parts(data: Any, name: str) -> tuple[Any, Any]:
    """The node and the links in a file's data; None for what it does not have."""
    if not isinstance(data, MarkedDict):
        return data, None
    links = data.get("links")
    if "nodes" in data:
        nodes = data["nodes"]
        return nodes.get(name) if isinstance(nodes, MarkedDict) else None, links
    if "node" in data:
        return data["node"], links
    alone = MarkedDict(data.place)
    for key, value in data.items():
        if key != "links":
            alone.put(key, value, data.places[key])
    return alone, links


def _not_alone(name: str, kind: str, place: Place) -> Finding:
    message = (
        f"node '{name}' cannot be changed without applying the whole topology, because a node of kind "
        f"'{kind}' affects other nodes"
    )
    return Finding("error", place.file, place.line, f"nodes.{name}", message, "apply the topology file")
