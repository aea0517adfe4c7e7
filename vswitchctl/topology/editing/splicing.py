"""Rewrite a YAML text so that it contains other data, and copy every part whose data stays the same.

A YAML library that loads and dumps the data would reformat the whole file, so the parser supplies only the
positions. No comment is deleted. If its value goes away, the comment stays on a line of its own.
"""

from collections import defaultdict
from collections.abc import Container, Hashable
from typing import Any, NamedTuple

from vswitchctl.errors import UserError
from vswitchctl.topology.editing.flow_gaps import join_entries
from vswitchctl.topology.editing.line_ends import BYTE_ORDER_MARK, with_line_ends_of, with_newlines
from vswitchctl.topology.editing.matching import find_origins, fingerprint, unmoved
from vswitchctl.topology.editing.yaml_layout import MERGE_KEY, Entry, Layout, Node, inherited_keys
from vswitchctl.topology.editing.yaml_style import BlockStyle, flow_text, has_records, json_text
from vswitchctl.topology.formats.yaml_source import read_yaml

_TOP = -1
"""Stands for the position above the first entry of a block, where the index of an entry is expected."""


class CannotSplice(UserError):
    """A change cannot be written into the text of a file."""


def splice(raw: str, wanted: dict[str, Any]) -> str:
    """Return a text that has the data `wanted`, and differs from the valid YAML mapping `raw` only there.

    Raises CannotSplice if the parser does not read `wanted` from the result.
    """
    text = with_line_ends_of(raw, _Splicer(Layout(with_newlines(raw))).document(wanted))
    result = read_yaml(text.removeprefix(BYTE_ORDER_MARK), "")
    if result.findings or result.data != wanted:
        reason = result.findings[0].message if result.findings else "the result would have other values"
        raise CannotSplice(
            f"cannot write the change into the text of the file: {reason}", "edit the file by hand"
        )
    return text


class _Wanted(NamedTuple):
    """An entry of the new collection. `origin` is its index in the old one, or None if the entry is new."""

    origin: int | None
    key: str | None
    value: Any


class _Splicer:
    """Writes the new text from its start to its end."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._text = layout.text
        self._style = BlockStyle(layout)
        self._anchors: dict[str | None, Any] = {}
        """The values of the anchors in the text that has been written so far."""
        self._displaced: list[str] = []
        """The comments that have lost their place, and go above the enclosing entry of a block."""

    def document(self, wanted: dict[str, Any]) -> str:
        root = self._layout.root
        body = self._adapt(root, wanted)
        if body is None:
            self._displaced += self._layout.comments(root.start, root.end)
            body = flow_text(wanted)
        comments = "".join(f"{comment}\n" for comment in self._displaced)
        return self._text[: root.start] + comments + body + self._text[root.end :]

    def _adapt(self, node: Node, wanted: Any) -> str | None:
        """Return the text of a node with a new value, or None if the node must be replaced as a whole."""
        written = self._text[node.start : node.end]
        if node.kind == "alias":
            is_defined = node.anchor in self._anchors
            return written if is_defined and _is_same(self._anchors[node.anchor], wanted) else None
        text: str | None
        is_pair_without_brackets = node.kind == "flow" and not node.inside  # An example is in '[a: 1]'.
        if not node.entries or is_pair_without_brackets:
            text = written if _is_same(node.value, wanted) else None
        elif not wanted or not isinstance(wanted, type(node.value)):
            text = None
        elif node.kind == "block":
            text = self._write_block(node, self._plan(node, wanted))
        else:
            text = self._write_flow(node, self._plan(node, wanted))
        if text is not None and node.anchor:
            self._anchors[node.anchor] = wanted
        return text

    def _plan(self, node: Node, wanted: Any) -> list[_Wanted]:
        """Return the entries that a collection needs, in their order."""
        if isinstance(wanted, list):
            origins = find_origins(node.value, wanted)
            return [_Wanted(origin, None, item) for origin, item in zip(origins, wanted, strict=True)]
        return self._plan_mapping(node, wanted)

    def _plan_mapping(self, node: Node, wanted: dict[str, Any]) -> list[_Wanted]:
        """Return the entries of a mapping, without those that its merge key ('<<') already supplies."""
        indexes = {entry.key: index for index, entry in enumerate(node.entries)}
        merged = self._merged_value(node.entries[indexes[MERGE_KEY]].node) if MERGE_KEY in indexes else None
        merged_mappings = merged if isinstance(merged, list) else [merged or {}]
        inherited = inherited_keys(merged_mappings)
        if not inherited.keys() <= wanted.keys():
            # A mapping can override an inherited key, but not drop it. The merge key must therefore go.
            inherited = {}
        entries = [
            _Wanted(indexes.get(key), key, value)
            for key, value in wanted.items()
            if key in indexes or key not in inherited or not _is_same(inherited[key], value)
        ]
        if inherited:
            # Keep the merge key behind the entries that preceded it.
            index = indexes[MERGE_KEY]
            preceding = [entry for entry in entries if entry.origin is not None and entry.origin < index]
            entries.insert(len(preceding), _Wanted(index, MERGE_KEY, merged))
        return entries

    def _merged_value(self, node: Node) -> Any:
        """Return what the value of a merge key means in the new text, or None if an anchor is gone."""
        if node.kind == "alias":
            value = self._anchors.get(node.anchor)
            return value if isinstance(value, type(node.value)) else None
        if isinstance(node.value, dict):
            return node.value
        mappings = [self._merged_value(entry.node) for entry in node.entries]
        return None if None in mappings else mappings

    def _write_flow(self, node: Node, plan: list[_Wanted]) -> str:
        entries: list[tuple[int | None, str]] = []
        for origin, key, value in plan:
            if origin is None:
                # The slice strips the braces from '{key: value}'.
                new_text = flow_text(value) if key is None else flow_text({key: value})[1:-1]
                entries.append((None, new_text))
            else:
                entry = node.entries[origin]
                entries.append((origin, self._adapt_entry(entry, value) or self._replace_entry(entry, value)))
        kept = {origin for origin, _ in entries}
        for index, entry in enumerate(node.entries):
            if index not in kept:
                self._displaced += self._layout.comments(entry.start, entry.end)
        text, comments = join_entries(self._layout, node, entries)
        self._displaced += comments
        return text

    def _adapt_entry(self, entry: Entry, value: Any) -> str | None:
        """Return the text of an entry with a new value, or None if its node must be replaced."""
        node = entry.node
        text = self._adapt(node, value)
        if text is None:
            return None
        return self._text[entry.start : node.start] + text + self._text[node.end : entry.end]

    def _replace_entry(self, entry: Entry, value: Any) -> str:
        """Return the text of an entry whose new value is written behind its key or its dash."""
        node = entry.node
        text = self._text
        self._displaced += self._layout.comments(entry.start, node.end)
        label = text[entry.start : node.start]
        had_no_value = node.start == node.end
        if node.kind == "block" or had_no_value or "\n" in label:
            # Keep only the key or the dash, so that the new value follows on the same line.
            label = text[entry.start : entry.label_end] + (" " if entry.key is None else ": ")
        is_quoted = isinstance(value, str) and text.startswith('"', node.start)
        return label + (json_text(value) if is_quoted else flow_text(value)) + text[node.end : entry.end]

    def _write_block(self, node: Node, plan: list[_Wanted]) -> str:
        """Return the lines of a block collection. Empty lines and separate comments stay where they are."""
        entries = node.entries
        indent = " " * self._layout.column(entries[0].start)
        origins = [wanted.origin for wanted in plan]
        kept = set(origins)
        staying = unmoved(range(len(entries)), origins)
        runs = _group_into_runs(plan, staying)
        lines = [self._write_block_entry(node, wanted, entries[0], indent) for wanted in runs[_TOP]]
        for index, entry in enumerate(entries):
            gap = self._text[entries[index - 1].end + 1 : entry.head] if index else ""
            orphaned_comments = [] if index in kept else self._layout.comments(entry.head, entry.end)
            # A group is a series of entries without lines between them. If its last entry goes away, so do
            # the empty lines before that entry.
            is_last_of_group = index + 1 == len(entries) or entries[index + 1].head > entry.end + 1
            leaves_nothing = index not in staying and not orphaned_comments
            drops_gap = is_last_of_group and leaves_nothing and not gap.strip()
            if not drops_gap:
                lines.append(gap)
            lines += (f"{indent}{comment}\n" for comment in orphaned_comments)
            lines += (self._write_block_entry(node, wanted, entry, indent) for wanted in runs[index])
        text = "".join(lines).removesuffix("\n")
        # A block that begins behind a dash needs no indentation on its first line.
        return text.removeprefix(indent) if self._layout.column(node.start) else text

    def _write_block_entry(self, parent: Node, wanted: _Wanted, neighbour: Entry, indent: str) -> str:
        """Return the whole lines of one entry of a block collection, with the comments above it."""
        origin, key, value = wanted
        if origin is None:
            return "".join(f"{indent}{line}\n" for line in self._new_lines(parent, wanted, neighbour.node))
        entry = parent.entries[origin]
        # Collect the comments that this entry displaces separately, because they go directly above it.
        enclosing_comments = self._displaced
        self._displaced = []
        body = self._adapt_entry(entry, value)
        if body is None and key is not None and (has_records(value) or self._is_section(parent, value)):
            body = self._replace_with_block(parent, entry, wanted, indent)
        elif not body:
            body = self._replace_entry(entry, value)
        comments = self._displaced
        self._displaced = enclosing_comments
        line_start = entry.start - len(indent)
        lines_above = self._text[entry.head : line_start] if entry.head < entry.start else ""
        return lines_above + "".join(f"{indent}{line}\n" for line in (*comments, body))

    def _replace_with_block(self, parent: Node, entry: Entry, wanted: _Wanted, indent: str) -> str:
        """Return the text of an entry whose new value gets lines of its own."""
        self._displaced += self._layout.comments(entry.start, entry.node.end)
        key_line, *value_lines = self._new_lines(parent, wanted, entry.node)
        trailing_comment = self._text[entry.node.end : entry.end]
        return f"\n{indent}".join((key_line + trailing_comment, *value_lines))

    def _is_section(self, parent: Node, value: Any) -> bool:
        return parent is self._layout.root and isinstance(value, dict) and bool(value)

    def _new_lines(self, parent: Node, wanted: _Wanted, neighbour: Node) -> list[str]:
        if self._is_section(parent, wanted.value):
            # A top-level section is always written as a block, so pretend that its neighbour is one.
            empty_block = Node(kind="block", value={}, start=0, end=0)
            return self._style.lines(wanted.key, wanted.value, empty_block)
        is_alike = isinstance(wanted.value, type(neighbour.value))
        return self._style.lines(wanted.key, wanted.value, neighbour if is_alike else None)


def _group_into_runs(plan: list[_Wanted], staying: Container[Hashable]) -> defaultdict[int, list[_Wanted]]:
    """Map the index of each entry that stays to that entry, followed by the new and moved ones behind it."""
    runs = defaultdict[int, list[_Wanted]](list)
    leader = _TOP
    for wanted in plan:
        if wanted.origin is not None and wanted.origin in staying:
            leader = wanted.origin
        runs[leader].append(wanted)
    return runs


def _is_same(first: Any, second: Any) -> bool:
    return fingerprint(first) == fingerprint(second)
