"""Reload an edited YAML file without parsing the VMs and namespaces whose text has not changed.

The rest of the file is loaded in the usual way, and the unchanged endpoints are then inserted with their
links. The result equals the result of a complete load. In case of doubt, the caller loads the whole file.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from math import inf
from operator import attrgetter, itemgetter
from typing import Final

from vswitchctl.model.topology import Bridge, Link, LinuxBridge, Namespace, Node, Topology, Vm, link_name
from vswitchctl.topology.checks.subject import Issue
from vswitchctl.topology.document import Document, sort_findings
from vswitchctl.topology.formats.lab_files import detect_lab_program
from vswitchctl.topology.loading.entry_blocks import Block, read_without_blocks, split_entries
from vswitchctl.topology.loading.marked_data import MAX_BYTES, MAX_NODES, UNICODE_SPACES, MarkedDict, Place
from vswitchctl.topology.loading.model_validation import Shape, check_shape
from vswitchctl.topology.loading.source_lines import SourceLocator
from vswitchctl.topology.object_reuse import reuse_unchanged_objects
from vswitchctl.topology.short_forms import Expansion, expand
from vswitchctl.topology.validate import check_changed_layout, entity_sources, issues

_ANCHOR: Final = re.compile(r"&[\w-]")
_UNICODE_WHITESPACE: Final = re.compile(f"[{UNICODE_SPACES}\x85\u1680\u2028\u2029\ufeff]")

MAX_SEPARATORS: Final = MAX_NODES // 4
"""A file with more YAML separators than this may exceed MAX_NODES values, so it is parsed completely."""

# A topology lists explicit links first, then the links generated from `hosts`, `bridge` and VLANs.
_WRITTEN, _FROM_HOSTS_KEY, _FROM_BRIDGE_KEY, _FROM_VLAN = range(4)

_RankedLink = tuple[tuple[int, int], Link]


@dataclass(slots=True)
class _Unchanged:
    """The unchanged endpoints with their positions in the new text."""

    blocks: list[Block] = field(default_factory=list)
    nodes: dict[str, tuple[float, Node]] = field(default_factory=dict)
    links: list[_RankedLink] = field(default_factory=list)
    sources: dict[str, str] = field(default_factory=dict)


def reload_changed_part(text: str, file: str, old_text: str, old: Document) -> Document | None:
    """Load the edited `text`. Return None if the caller must parse the whole file, such as after an error."""
    before = old.topology
    if before is None or not _can_split(text) or not _can_split(old_text):
        return None
    blocks = split_entries(text)
    unchanged = _find_unchanged(before, old, split_entries(old_text), blocks, file)
    omitted = sorted(unchanged.blocks, key=attrgetter("line"))
    data = read_without_blocks(text, file, omitted) if omitted else None
    if data is None or detect_lab_program(data):
        return None
    expansion = expand(data)
    shape = (
        Shape(None) if expansion.findings or expansion.broken else check_shape(expansion.data, Place(file))
    )
    part = shape.topology
    if part is None or shape.findings or not _fits(part, before, unchanged, expansion):
        return None
    locator = SourceLocator(expansion, shape, Place(file))
    sources = entity_sources(part, locator.place)
    topology = reuse_unchanged_objects(_merge(part, expansion, unchanged, blocks), before)
    problems = list(issues(topology, layout=check_changed_layout))
    if not unchanged.sources.keys().isdisjoint(sources) or any(
        _needs_whole_file(issue, unchanged) for issue in problems
    ):
        return None
    return Document(topology, sources | unchanged.sources, sort_findings(locator.findings(problems)))


def _can_split(text: str) -> bool:
    """Check that the YAML text can be parsed in pieces.

    Anchors, merge keys, tag directives, unusual whitespace or a very large file prevent this.
    """
    return (
        len(text) <= MAX_BYTES // 2
        and (len(text) <= MAX_SEPARATORS or sum(map(text.count, ":,-?[{")) <= MAX_SEPARATORS)
        and not ("<<" in text or "%TAG" in text or _ANCHOR.search(text))
        and ("\r" not in text or text.count("\r") == text.count("\r\n"))
        and (text.isascii() or not _UNICODE_WHITESPACE.search(text))
    )


def _find_unchanged(
    topology: Topology, old: Document, old_blocks: list[Block], new_blocks: list[Block], file: str
) -> _Unchanged:
    """Find the VMs and namespaces whose definitions and links have the same text in both files."""
    unchanged = _Unchanged()
    lines = {entity: int(source[source.rfind(":") + 1 :]) for entity, source in old.sources.items()}
    named_links = {f"links/{link_name(link)}": link for link in topology.links}
    if len(named_links) != len(topology.links):
        return unchanged
    links = defaultdict[str, list[tuple[str, str, Link]]](list)
    for entity, link in named_links.items():
        end, peer = link.ends if ":" in link.ends[0] else link.ends[::-1]
        links[end.partition(":")[0]].append((entity, peer, link))
    moved = _match_blocks(old, lines, old_blocks, new_blocks)
    for name, node in topology.nodes.items():
        line = lines[f"nodes/{name}"]
        block = moved.get(line)
        # The interfaces of a trunk depend on the networks of the file.
        if block is None or not (type(node) is Vm or isinstance(node, Namespace)) or "trunk" in block.text:
            continue
        shift, blocks, ranked_links = block.line - line, [block], list[_RankedLink]()
        sources = {f"nodes/{name}": f"{file}:{block.line}"}
        for entity, peer, link in links[name]:
            link_block = moved.get(lines[entity])
            if link_block is not None and link_block.section == "links":
                blocks.append(link_block)
                rank, link_line = (_WRITTEN, link_block.line), link_block.line
            elif block.line <= lines[entity] + shift < block.next_line and peer in block.text:
                rank, link_line = (_FROM_BRIDGE_KEY, block.line), lines[entity] + shift
            else:
                break
            if link.kind == "vlan":
                break
            ranked_links.append((rank, link))
            sources[entity] = f"{file}:{link_line}"
        else:
            for interface in node.interfaces:
                entity = f"interfaces/{name}:{interface}"
                sources[entity] = f"{file}:{lines[entity] + shift}"
            unchanged.nodes[name] = block.line, node
            unchanged.blocks += blocks
            unchanged.links += ranked_links
            unchanged.sources |= sources
    return unchanged


def _match_blocks(
    old: Document, lines: Mapping[str, int], old_blocks: list[Block], new_blocks: list[Block]
) -> dict[int, Block]:
    """Find the unchanged blocks of YAML text in the new file, and return them keyed by old line number.

    A block is the text of one node or link. A block is used only if the parser found the next node or link
    directly after it, which proves that the block is complete. Blocks with warnings are left out, because
    only the parser can find the new line number of a warning.
    """
    entry_lines = {line for entity, line in lines.items() if entity.startswith("nodes/")}
    link_lines = {line for entity, line in lines.items() if entity.startswith("links/")}
    warning_lines = {finding.line for finding in old.findings}
    # Skip blocks with a backslash, because a text search would miss a key that contains an escape sequence.
    # Skip the last block, because a missing final newline would change the value of a multi-line string.
    by_text = {block.text: block for block in new_blocks[:-1] if "\\" not in block.text}
    return {
        block.line: match
        for block in old_blocks
        if (match := by_text.get(block.text))
        and match.section == block.section
        and block.next_line in (link_lines if block.section == "links" else entry_lines)
        and (not warning_lines or warning_lines.isdisjoint(range(block.line, block.next_line)))
    }


def _fits(part: Topology, before: Topology, unchanged: _Unchanged, expansion: Expansion) -> bool:
    """Check that the newly parsed text does not alter the meaning of the unchanged VMs and namespaces."""
    names = {*part.nodes, *(end.partition(":")[0] for link in part.links for end in link.ends)}
    # A file without a `tenants` section gets a default tenant only if nothing in the file names a tenant.
    has_implied_tenant = expansion.origins.get(("tenants", part.name)) == ("name",)
    return (
        part.tenants.keys() == before.tenants.keys()
        and not (has_implied_tenant and any("tenant" in block.text for block in unchanged.blocks))
        and unchanged.nodes.keys().isdisjoint(names)
        and all(
            type(part.nodes.get(name)) is type(node)
            for name, node in before.nodes.items()
            if type(node) in (Bridge, LinuxBridge)
        )
    )


def _merge(part: Topology, expansion: Expansion, unchanged: _Unchanged, blocks: list[Block]) -> Topology:
    """Insert the unchanged nodes and links at the positions that a complete load would give them."""
    places, starts = expansion.data["nodes"].places, [block.line for block in blocks]
    # Sort a generated bridge at the line that defines its LAN. Sort generated uplinks last.
    nodes = unchanged.nodes | {
        name: (starts[bisect_right(starts, places[name].line) - 1] if name in places else inf, node)
        for name, node in part.nodes.items()
    }
    links = sorted((*unchanged.links, *_rank_links(part, expansion)), key=itemgetter(0))
    return part.model_copy(
        update={
            "nodes": {name: node for name, (_, node) in sorted(nodes.items(), key=lambda item: item[1][0])},
            "links": tuple(map(itemgetter(1), links)),
        }
    )


def _rank_links(part: Topology, expansion: Expansion) -> Iterator[_RankedLink]:
    written = expansion.data.get("links") or ()
    places = [written.place] if isinstance(written, MarkedDict) else getattr(written, "places", ())
    for number, link in enumerate(part.links):
        origin = expansion.origins.get(("links", number))
        if number >= len(places):
            yield (_FROM_VLAN, 0), link
        elif origin is None:
            yield (_WRITTEN, places[number].line), link
        elif origin[2] == "hosts":
            yield (_FROM_HOSTS_KEY, 0), link
        else:
            yield (_FROM_BRIDGE_KEY, expansion.data["nodes"].places[origin[1]].line), link


def _needs_whole_file(issue: Issue, unchanged: _Unchanged) -> bool:
    """Return whether an issue is an error, or concerns text that was not parsed."""
    match issue.path:
        case ("links", *_):
            return True
        case ("nodes", name, *_) if name in unchanged.nodes:
            return True
    return issue.severity == "error"
