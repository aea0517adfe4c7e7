"""The topology in Python: a fluent builder; its findings name the line of the call."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping
from typing import Any, Self

from vswitchctl.model.topology import Topology
from vswitchctl.topology.document import Document
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, Path, Place, Source, mark, shown
from vswitchctl.topology.nearest import one_of
from vswitchctl.topology.validate import assemble


def _caller() -> Place:
    """The line of the first frame outside this file."""
    frame = sys._getframe(1)
    while frame.f_back is not None and frame.f_code.co_filename == __file__:
        frame = frame.f_back
    return Place(frame.f_code.co_filename, frame.f_lineno)


class TopologyBuilder:
    """Collects the parts of a topology; `build()` checks them all and gives the same object as a file does.

    keys: those of the topology file, with the same values; a mapping or any iterable of them will do. Every
    method returns the builder. Before `document()` or `build()` only duplicates are checked.
    """

    def __init__(self, name: str, *, description: str = "") -> None:
        self._place = _caller()
        self._source = Source(self._place)
        self._data = MarkedDict(self._place)
        self._data.put("name", name, self._place)
        if description:
            self._data.put("description", description, self._place)

    def host(self, name: str, *, routes: Mapping[str, str] | None = None, **keys: Any) -> Self:
        """A machine of the topology. routes: subnet -> next hop."""
        hops = [{"to": to, "via": via} for to, via in (routes or {}).items()]
        return self._named("hosts", name, {**keys, "routes": hops})

    def tenant(self, name: str, **keys: Any) -> Self:
        return self._named("tenants", name, keys)

    def network(self, name: str, **keys: Any) -> Self:
        return self._named("networks", name, keys)

    def bridge(self, name: str, **keys: Any) -> Self:
        """An Open vSwitch bridge."""
        return self._named("nodes", name, keys, "bridge")

    def overlay(self, name: str, **keys: Any) -> Self:
        """A full mesh of tunnels between the bridges linked to it."""
        return self._named("nodes", name, keys, "overlay")

    def linux_bridge(self, name: str, **keys: Any) -> Self:
        return self._named("nodes", name, keys, "linux-bridge")

    def namespace(self, name: str, **keys: Any) -> Self:
        return self._named("nodes", name, keys, "namespace")

    def tun(self, name: str, **keys: Any) -> Self:
        """A namespace with a TUN device that forwards to its interfaces."""
        return self._named("nodes", name, keys, "tun")

    def vm(self, name: str, **keys: Any) -> Self:
        """A virtual machine; its interfaces are named by their MAC addresses."""
        return self._named("nodes", name, keys, "vm")

    def uplink(self, name: str, **keys: Any) -> Self:
        """A device of the host, or several in a bond."""
        return self._named("nodes", name, keys, "uplink")

    def lan(self, name: str, **keys: Any) -> Self:
        """A physical LAN. A link to a bridge stands for an uplink there, by `interface`."""
        return self._named("nodes", name, keys, "lan")

    def interface(self, node: str, name: str, **keys: Any) -> Self:
        """An interface of a namespace or virtual machine named before."""
        namespace = self._namespace(node, f"interface '{name}'", ("namespace", "vm"))
        if namespace is not None:
            interfaces = self._child(namespace, "interfaces", MarkedDict)
            self._add(interfaces, name, keys, ("nodes", node, "interfaces", name))
        return self

    def route(self, node: str, to: str, **keys: Any) -> Self:
        """A route of a namespace named before. to: CIDR or 'default'."""
        namespace = self._namespace(node, f"the route to '{to}'")
        if namespace is not None:
            self._append(self._child(namespace, "routes", MarkedList), {"to": to, **keys})
        return self

    def link(self, a: str, b: str, **keys: Any) -> Self:
        """A link between two ends, each 'node' or 'node:interface'."""
        return self._append(self._child(self._data, "links", MarkedList), {"ends": [a, b], **keys})

    def qos(self, name: str, **keys: Any) -> Self:
        """A profile of limits. A mapping has 'in', 'out' or both, seen from the interface."""
        return self._named("qos", name, keys)

    def group(self, name: str, **keys: Any) -> Self:
        """Endpoints of one tenant, or addresses, that rules name together."""
        return self._named("groups", name, keys)

    def router(self, name: str, **keys: Any) -> Self:
        """Routes between networks."""
        return self._named("routers", name, keys)

    def rule(self, acl: str, **keys: Any) -> Self:
        """Add a rule to an ACL, by the keys of the file; `from`, a keyword of Python, is written from_."""
        given = {key.rstrip("_"): value for key, value in keys.items()}
        acls = self._child(self._data, "acls", MarkedDict)
        return self._append(self._child(acls, acl, MarkedList), given)

    def expect(self, *groups: Iterable[str]) -> Self:
        """Groups of endpoints; all of a group reach each other, and no others."""
        expect = self._child(self._data, "expect", MarkedDict)
        reachable = self._child(expect, "reachable", MarkedList)
        place = _caller()
        for group in groups:
            reachable.put(mark(group if isinstance(group, str) else list(group), place), place)
        return self

    def document(self) -> Document:
        """Topology, sources and findings; never raises for what was declared."""
        findings = list(self._source.findings)
        return assemble(Source(self._place, self._data, findings))

    def build(self) -> Topology:
        """The topology. Raises InvalidTopology with every error, each with the line of its call."""
        return self.document().require()

    def _named(self, section: str, name: str, keys: Mapping[str, Any], kind: str = "") -> Self:
        entries = self._child(self._data, section, MarkedDict)
        self._add(entries, name, {"kind": kind, **keys}, (section, name))
        return self

    def _add(self, container: MarkedDict, name: str, keys: Mapping[str, Any], path: Path) -> None:
        place = _caller()
        if name in container:
            message = f"the name {shown(name)} is declared twice, first at {container.places[name]}"
            self._error(place, path, message, "remove or rename one of the two declarations")
        else:
            container.put(name, _given(keys, place), place)

    def _append(self, container: MarkedList, keys: Mapping[str, Any]) -> Self:
        place = _caller()
        container.put(_given(keys, place), place)
        return self

    def _child(self, parent: MarkedDict, key: str, kind: type[Any]) -> Any:
        if key not in parent:
            place = _caller()
            parent.put(key, kind(place), place)
        return parent[key]

    def _namespace(self, node: str, what: str, kinds: tuple[str, ...] = ("namespace",)) -> MarkedDict | None:
        nodes: MarkedDict = self._child(self._data, "nodes", MarkedDict)
        found = nodes.get(node)
        if isinstance(found, MarkedDict) and found.get("kind") in kinds:
            return found
        namespaces = [name for name, other in nodes.items() if other.get("kind") in kinds]
        remedy = (
            one_of(node, namespaces, "the namespaces are") or "declare the node first by calling namespace()"
        )
        self._error(
            _caller(),
            ("nodes", node),
            f"{what} belongs to node {shown(node)}, which is not a declared namespace",
            remedy,
        )
        return None

    def _error(self, place: Place, path: Path, message: str, remedy: str) -> None:
        errors = Source(Place(place.file), findings=self._source.findings)
        errors.error(place.line, path, message, remedy)


def _plain(value: Any) -> Any:
    """Mappings and other collections as the dicts and lists of a file."""
    if isinstance(value, Mapping):
        return {key: _plain(one) for key, one in value.items()}
    if isinstance(value, Iterable) and not isinstance(value, str):
        return [_plain(one) for one in value]
    return value


def _given(keys: Mapping[str, Any], place: Place) -> MarkedDict:
    """The given keys alone: the rest has its defaults."""
    given = MarkedDict(place)
    for key, value in keys.items():
        plain = _plain(value)
        if plain is not None and plain not in ("", [], {}):
            given.put(key, mark(plain, place), place)
    return given
