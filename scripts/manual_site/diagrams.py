"""Draw the Mermaid flowcharts of the pages with Graphviz.

GitHub draws these blocks in the browser. That library is larger than the whole manual and needs inline
styles, so the site has pictures instead. Only nodes and arrows are supported.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from itertools import product

BLOCK = re.compile(r"^```mermaid\n(.*?)^```$", re.MULTILINE | re.DOTALL)

_HEADER = re.compile(r"(?:flowchart|graph) (TD|TB|LR)")
_NODE = re.compile(r"\s*(?P<name>\w+)(?P<label>(?P<open>\[\(?|\(\[?|\{)(?:\"[^\"]*\"|[^])}]*)[])}]{1,2})?\s*")
_ARROW = re.compile(
    r"(?P<back><)?(?:--\s+(?P<inside>\"[^\"]*\"|.*?)\s+)?(?P<line>-->|---|-\.->)(?:\|(?P<behind>[^|]*)\|)?"
)
_SHAPES = {"[(": "cylinder", "{": "diamond"}
_STYLE = """
graph [bgcolor=transparent, nodesep=0.5, ranksep=0.4]
node [shape=box, style="rounded,filled", color="#1d5bd6", fillcolor="#e8f0fe", margin="0.2,0.1"]
node [fontname=Helvetica, fontsize=11]
edge [fontname=Helvetica, fontsize=10, color="#556274", arrowsize=0.7]
"""


class DiagramError(Exception):
    """Raised for Mermaid syntax that this module does not know."""


def draw(flowchart: str) -> str:
    """Return a flowchart as an SVG document."""
    return subprocess.check_output(["dot", "-Tsvg"], input=to_dot(flowchart), encoding="utf-8")


def to_dot(flowchart: str) -> str:
    """Translate a flowchart into the language of Graphviz."""
    first, *lines = (line.strip() for line in flowchart.strip().splitlines())
    header = _HEADER.fullmatch(first)
    if header is None:
        raise DiagramError(f"'{first}' does not begin a flowchart; write 'flowchart TD' or 'flowchart LR'")
    statements = "\n".join(statement for line in lines if line for statement in _statements(line))
    return f"digraph {{\nrankdir={header[1].replace('TD', 'TB')}{_STYLE}{statements}\n}}\n"


def _statements(line: str) -> Iterator[str]:
    """Translate a chain such as `a["A"] --> b & c --- d`."""
    sources: list[str] = []
    targets: list[str] = []
    attributes = ""
    position = 0
    while node := _NODE.match(line, position):
        targets.append(node["name"])
        if node["label"]:
            label = _quoted(node["label"][len(node["open"]) : -len(node["open"])])
            yield f'"{node["name"]}" [label={label}, shape={_SHAPES.get(node["open"], "box")}]'
        position = node.end()
        if line.startswith("&", position):
            position += 1
            continue
        yield from (
            f'"{source}" -> "{target}" [{attributes}]' for source, target in product(sources, targets)
        )
        if position == len(line):
            return
        arrow = _ARROW.match(line, position)
        if arrow is None:
            break
        sources = targets
        targets = []
        attributes = _arrow_attributes(arrow)
        position = arrow.end()
    raise DiagramError(f"the line '{line}' is not a chain of nodes and arrows; simplify the flowchart")


def _arrow_attributes(arrow: re.Match[str]) -> str:
    direction = "both" if arrow["back"] else "none" if arrow["line"] == "---" else "forward"
    style = "dashed" if "." in arrow["line"] else "solid"
    label = _quoted(arrow["inside"] or arrow["behind"] or "")
    # A double arrow joins equals, so it does not move one of them to the next rank.
    return f"dir={direction}, style={style}, label={label}, constraint={direction != 'both'}"


def _quoted(label: str) -> str:
    return json.dumps(re.sub(r"<br ?/?>", "\n", label.strip('"')), ensure_ascii=False)
