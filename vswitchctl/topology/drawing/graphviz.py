"""Draws a topology as DOT text, and as an SVG or PNG image if Graphviz is installed."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from html import escape
from typing import Final, Literal

from vswitchctl.distribution import GRAPHVIZ, install_remedy
from vswitchctl.errors import UserError
from vswitchctl.model.entity_id import Section, interface_id
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.topology import (
    Bridge,
    EndpointNode,
    Lan,
    Link,
    LinuxBridge,
    Namespace,
    Node,
    Overlay,
    Spanning,
    Topology,
    Tun,
    Uplink,
    Vm,
    link_name,
)
from vswitchctl.topology.drawing.marks import (
    NEUTRAL,
    STATUS_COLOURS,
    STATUS_MARKS,
    Drawing,
    Status,
    format_link_label,
)

_FONT: Final = "Helvetica,Arial,sans-serif"
_INK: Final = "#263238"
_FAINT: Final = "#78909C"
_LEGEND_TEXT: Final = (
    "Legend: box = Open vSwitch bridge, dashed box = Linux bridge, ellipse = overlay, dashed line = veth, "
    "thick line = part of a loop"
)
_ACCESS_INCHES: Final = "1.5"
_TRUNK_INCHES: Final = "2.1"
_MAX_NEATO_NODES: Final = 120
"""The maximum number of nodes for the neato layout engine.

Larger graphs use sfdp, because neato needs 9 s for 275 nodes, while sfdp draws 1,100 nodes in 0.6 s.
"""
_GRAPHVIZ_TIMEOUT: Final = 60
"""The time in seconds that Graphviz may take to render an image."""


def to_dot(topology: Topology, status: Status | None = None) -> str:
    """Return a drawing of the topology in Graphviz's DOT language.

    Bridges are boxes, Linux bridges are dashed boxes, namespaces are rounded boxes, and uplinks have the
    shape of a house. Each tenant has its own colour. Links that are part of a loop are thick. `status` gives
    the status to show next to each node, interface and link.
    """
    drawing = Drawing(topology, status or {})
    large = len(topology.nodes) > _MAX_NEATO_NODES
    layout = "layout=sfdp, splines=line" if large else "layout=neato, mode=major, splines=true"
    lines = [
        f"graph {_quoted(topology.name)} {{",
        f'  graph [{layout}, overlap=prism, sep="+8", start=7, pad=0.3, bgcolor=white, '
        f"fontname={_quoted(_FONT)}, labelloc=b, labeljust=l, label=<{_legend(drawing)}>];",
        f'  node [fontname={_quoted(_FONT)}, fontsize=11, penwidth=1.4, margin="0.12,0.07"];',
        f"  edge [fontname={_quoted(_FONT)}, fontsize=9, color={_quoted(_FAINT)}];",
        *(
            f"  {_quoted(name)} [{_node_attributes(drawing, name, node)}];"
            for name, node in topology.nodes.items()
        ),
        *(f"  {line}" for line in _edge_statements(drawing)),
        "}",
    ]
    return "\n".join(lines) + "\n"


def to_svg(topology: Topology, status: Status | None = None) -> str:
    """Render the topology as an SVG image. Raise UserError if Graphviz is missing or fails."""
    return _run_graphviz(to_dot(topology, status), "svg").decode()


def to_png(topology: Topology, status: Status | None = None) -> bytes:
    """Render the topology as a PNG image. Raise UserError if Graphviz is missing or fails."""
    return _run_graphviz(to_dot(topology, status), "png")


def _run_graphviz(dot: str, kind: Literal["svg", "png"]) -> bytes:
    dpi = ["-Gdpi=144"] if kind == "png" else []
    try:
        process = subprocess.run(
            ["dot", f"-T{kind}", *dpi],  # noqa: S607 - a program of the distribution, found as the user's PATH says
            input=dot.encode(),
            capture_output=True,
            timeout=_GRAPHVIZ_TIMEOUT,
            check=False,
        )
    except FileNotFoundError as error:
        remedy = f"{install_remedy(GRAPHVIZ)}, or use the DOT output format instead"
        raise UserError("cannot draw the picture, because Graphviz is not installed", remedy) from error
    except subprocess.TimeoutExpired as error:
        remedy = "use the DOT output format instead, and render the file with the Graphviz program 'sfdp'"
        raise UserError(
            f"cannot draw the picture, because Graphviz did not finish within {_GRAPHVIZ_TIMEOUT} seconds",
            remedy,
        ) from error
    if process.returncode:
        raise UserError(
            f"graphviz failed: {process.stderr.decode(errors='replace').strip()}",
            "use the DOT output format instead",
        )
    return process.stdout


def _quoted(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def _tint(colour: str, share: float = 0.12) -> str:
    """Return a paler colour by mixing with white. A `share` of 0.12 means 12% colour and 88% white."""
    channels = (int(colour[offset : offset + 2], 16) for offset in (1, 3, 5))  # The format is '#RRGGBB'.
    return "#" + "".join(f"{round(255 + (channel - 255) * share):02X}" for channel in channels)


def _format_attributes(**values: str) -> str:
    """Format a DOT attribute list. A value that starts with '<' is an HTML-like label and is not quoted."""
    return ", ".join(
        f"{key}={value if value.startswith('<') else _quoted(value)}" for key, value in values.items()
    )


def _node_attributes(drawing: Drawing, name: str, node: Node) -> str:
    colour = drawing.node_colour(node)
    label = f"<{_node_label(drawing, name, node)}>"
    if isinstance(node, Bridge):
        return _format_attributes(
            shape="box", style="filled", fillcolor="#ECEFF1", color=NEUTRAL, penwidth="2", label=label
        )
    if isinstance(node, Spanning):
        return _format_attributes(
            shape="ellipse", style="filled,dashed", fillcolor="#ECEFF1", color=NEUTRAL, label=label
        )
    if isinstance(node, LinuxBridge):
        return _format_attributes(
            shape="box", style="filled,dashed", fillcolor=_tint(colour), color=colour, label=label
        )
    if isinstance(node, Namespace):
        return _format_attributes(
            shape="box", style="filled,rounded", fillcolor=_tint(colour), color=colour, label=label
        )
    if isinstance(node, Vm):
        return _format_attributes(
            shape="box3d", style="filled", fillcolor=_tint(colour), color=colour, label=label
        )
    return _format_attributes(
        shape="house", style="filled", fillcolor=_tint(colour), color=colour, label=label
    )


def _node_label(drawing: Drawing, name: str, node: Node) -> str:
    lines = [f"<B>{escape(name)}</B>{_format_status(drawing.of(f'nodes/{name}'))}"]
    if isinstance(node, Overlay):
        lines.append(_in_small_font(f"{node.encapsulation} overlay"))
    elif isinstance(node, Lan):
        lines.append(_in_small_font("physical LAN"))
    elif node.host:
        lines.append(_in_small_font(f"on {node.host}"))
    if isinstance(node, Bridge) and node.datapath != "auto":
        lines.append(_in_small_font(node.datapath))
    elif isinstance(node, LinuxBridge):
        lines.append(_in_small_font(f"Linux bridge, {node.network}"))
    elif isinstance(node, Uplink):
        lines += _uplink_lines(node)
    elif isinstance(node, EndpointNode):
        lines += _endpoint_lines(drawing, name, node)
    return "<BR/>".join(lines)


def _uplink_lines(uplink: Uplink) -> Iterator[str]:
    connection = "through the host" if uplink.through_host else " + ".join(uplink.interfaces)
    yield _in_small_font(f"uplink {connection}")
    for network, vlan in uplink.trunk.items():
        yield _in_small_font(f"{network}: VLAN {vlan}")
    if uplink.network:
        yield _in_small_font(uplink.network)


def _endpoint_lines(drawing: Drawing, name: str, node: Namespace | Vm) -> Iterator[str]:
    if isinstance(node, Vm):
        yield _in_small_font(f"VM {node.domain}")
    elif isinstance(node, Tun):
        yield _in_small_font(" ".join(("TUN", node.device, *node.ip)))
    for interface_name, interface in node.interfaces.items():
        first_address, *other_addresses = interface.ip or ("no address",)
        status = _format_status(drawing.of(interface_id(name, interface_name)))
        yield _in_small_font(f"{interface_name}  {first_address}") + status
        yield from map(_in_small_font, other_addresses)


def _in_small_font(text: str) -> str:
    """Wrap the text in a FONT element with a small font size.

    Return '' for an empty text, because Graphviz rejects empty elements.
    """
    return f'<FONT POINT-SIZE="9" COLOR="{_INK}">{escape(text)}</FONT>' if text else ""


def _format_status(status: str) -> str:
    if not status:
        return ""
    colour = STATUS_COLOURS.get(status, NEUTRAL)
    text = escape(f" {STATUS_MARKS.get(status, '')} {status}")
    return f'<FONT POINT-SIZE="9" COLOR="{colour}">{text}</FONT>'


def _edge_statements(drawing: Drawing) -> Iterator[str]:
    """Yield a DOT edge statement for each link.

    The node that a statement names first is drawn higher. An endpoint is therefore named after its switch,
    and an uplink before it.
    """
    switches = drawing.switches()
    loops = drawing.loop_links()
    for link in drawing.topology.links:
        a, b = (split_end(end).node for end in link.ends)
        if b in switches and a not in switches:
            a, b = b, a
        if a in switches and b in switches:
            yield _edge(a, b, _trunk_link_attributes(drawing, link, in_loop=link_name(link) in loops))
        elif isinstance(drawing.topology.nodes.get(b), Uplink):
            yield _edge(b, a, _access_link_attributes(drawing, link, node_name=b))
        else:
            yield _edge(a, b, _access_link_attributes(drawing, link, node_name=b))
    for name, node in drawing.topology.nodes.items():
        if isinstance(node, Uplink) and node.lan in drawing.topology.nodes:
            line = _format_attributes(color=drawing.node_colour(node), penwidth="1.4", len=_ACCESS_INCHES)
            yield _edge(node.lan, name, line)


def _edge(upper_node: str, lower_node: str, attributes: str) -> str:
    return f"{_quoted(upper_node)} -- {_quoted(lower_node)} [{attributes}];"


def _trunk_link_attributes(drawing: Drawing, link: Link, in_loop: bool) -> str:
    status = drawing.of(Section.LINKS.id(link_name(link)))
    colour = STATUS_COLOURS.get(status, _INK if in_loop else NEUTRAL)
    text = _in_small_font(format_link_label(link)) + _format_status(status)
    label = f"<{_with_white_background(text)}>" if text else ""
    style = "dashed" if link.kind == "veth" else "solid"
    penwidth = "2.6" if in_loop else "1.6"
    return _format_attributes(color=colour, penwidth=penwidth, style=style, len=_TRUNK_INCHES, label=label)


def _access_link_attributes(drawing: Drawing, link: Link, node_name: str) -> str:
    """Return the DOT attributes of the link between an endpoint and its switch.

    The link has the colour of the endpoint's tenant. If the endpoint has several interfaces, the label shows
    the interface name.
    """
    node = drawing.topology.nodes[node_name]
    status = drawing.of(Section.LINKS.id(link_name(link)))
    ends = map(split_end, link.ends)
    interface = next((end.interface for end in ends if end.node == node_name), "")
    has_several_interfaces = isinstance(node, EndpointNode) and len(node.interfaces) > 1
    text = _in_small_font(interface) if has_several_interfaces else ""
    label = f"<{_with_white_background(text + _format_status(status))}>" if text or status else ""
    return _format_attributes(
        color=drawing.node_colour(node), penwidth="1.4", len=_ACCESS_INCHES, label=label
    )


def _with_white_background(text: str) -> str:
    """Give a label a white background, so that the label stays readable on top of a line."""
    return (
        f'<TABLE BORDER="0" CELLPADDING="1" CELLSPACING="0" BGCOLOR="white"><TR><TD>{text}</TD></TR></TABLE>'
    )


def _legend(drawing: Drawing) -> str:
    topology = drawing.topology
    lines = [f'<FONT POINT-SIZE="14"><B>{escape(topology.name)}</B></FONT>{_description(topology)}']
    for tenant in topology.tenants:
        networks = [
            " ".join((name, *network.subnets))
            for name, network in topology.networks.items()
            if network.tenant == tenant
        ]
        swatch = f'<FONT COLOR="{drawing.tenant_colour(tenant)}" POINT-SIZE="14">\u25a0</FONT>'
        name = f'<FONT POINT-SIZE="11"><B>{escape(tenant)}</B></FONT>'
        lines.append(f"{swatch} {name}  {_in_small_font(', '.join(networks))}")
    lines.append(f'<FONT POINT-SIZE="8" COLOR="{_FAINT}">{_LEGEND_TEXT}</FONT>')
    return "".join(f'{line}<BR ALIGN="LEFT"/>' for line in lines)


def _description(topology: Topology) -> str:
    return f'<FONT POINT-SIZE="10">: {escape(topology.description)}</FONT>' if topology.description else ""
