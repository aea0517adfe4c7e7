"""Leaves out the values that Mininet accepts but a topology refuses, such as a duplicate address."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from vswitchctl.topology.document import Document
from vswitchctl.topology.formats.mininet_import.recording import Recording
from vswitchctl.topology.loading.marked_data import Path, Place, Source, mark, path_text
from vswitchctl.topology.validate import assemble


class _Part(NamedTuple):
    """A value without which the topology still makes sense."""

    path: Path
    description: str
    owner: str
    inner_keys: tuple[str | int, ...] = ()
    """An error in one of these keys also removes the whole value."""


def load_without_refused_values(data: dict[str, Any], file: str, recording: Recording) -> Document:
    """Validate the data, and list each refused value as omitted, with the reason."""
    while True:
        source = Source(Place(file))
        source.data = mark(data, source.place)
        document = assemble(source)
        reasons = {error.path: error.message for error in document.errors}
        refused = []
        for part in _optional_parts(data):
            paths = [part.path, *((*part.path, key) for key in part.inner_keys)]
            reason = next(filter(None, (reasons.get(path_text(path)) for path in paths)), "")
            if reason:
                recording.omit(f"{part.description}: {reason}", part.owner)
                refused.append(part.path)
        if not refused:
            return document
        for path in reversed(refused):  # In this order, the positions of the others stay valid.
            _delete(data, path)


def _optional_parts(data: dict[str, Any]) -> Iterator[_Part]:
    for name, node in data["nodes"].items():
        if "dpid" in node:
            yield _Part(("nodes", name, "dpid"), f"the datapath ID {node['dpid']}", name)
        for index, route in enumerate(node.get("routes", ())):
            yield _Part(("nodes", name, "routes", index), f"the route to {route['to']}", name, ("to", "via"))
        for device, interface in node.get("interfaces", {}).items():
            path = ("nodes", name, "interfaces", device)
            if "mac" in interface:
                yield _Part((*path, "mac"), "the MAC address", device)
            if "mtu" in interface:
                yield _Part((*path, "mtu"), "the MTU", device)
            if "ip" in interface:
                yield _Part((*path, "ip"), "the IP address", device)
            for index in range(len(interface.get("ip", ()))):
                yield _Part((*path, "ip", index), "an IP address", device)
    for index, link in enumerate(data["links"]):
        name = "--".join(link["ends"])
        yield _Part(("links", index), "a link", name, ("number",))
        if "emulate" in link:
            yield _Part(("links", index, "emulate"), "the link parameters", name)
        for key, value in link.get("emulate", {}).items():
            yield _Part(("links", index, "emulate", key), f"the {key} {value}", name)


def _delete(data: Any, path: Path) -> None:
    for step in path[:-1]:
        data = data[step]
    del data[path[-1]]
