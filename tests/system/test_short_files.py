"""A short file on a real switch: packets pass, and the commands cite the lines that the user wrote."""

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.samples.short_files import line_of
from tests.support.traffic.pings import pings

SHORT = """\
name: short
networks:
  web: {subnets: 10.1.0.0/24}
nodes:
  br-short: {kind: bridge}
  br-far:
    kind: bridge
    bridge: br-short
  near:
    kind: namespace
    interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}
    bridge: br-short  # the link of near
  far:
    kind: namespace
    interfaces: {eth0: {network: web, ip: 10.1.0.12/24, bridge: br-far}}
"""

NODE = """\
kind: namespace
bridge: br-far
interfaces: {eth0: {network: web, ip: 10.1.0.13/24}}
"""


def test_a_short_file_connects_its_nodes(stack: Stack, tmp_path: Path) -> None:
    file, long_form, node = (tmp_path / name for name in ("short.yaml", "long.yaml", "node.yaml"))
    file.write_text(SHORT)
    stack.apply(file)
    assert pings("near", "10.1.0.12")
    assert f"{file}:{line_of(SHORT, 'the link of near')}" in stack.cli("trace", "near", "far", "--json")

    stack.cli("convert", str(file), "--output", str(long_form))
    assert "links:" in long_form.read_text()
    stack.cli("plan", str(long_form), code=0)

    node.write_text(NODE.replace("br-far", "br-fra"))
    refused = stack.call("node", "set", "short", "added", str(node)).stderr
    assert "nodes.added.interfaces.eth0: unknown node 'br-fra'; did you mean 'br-far'?" in refused
    node.write_text(NODE)
    stack.cli("node", "set", "short", "added", str(node))
    assert pings("near", "10.1.0.13")
    assert any(port.startswith("added") for port in stack.vsctl("list-ports", "br-far").split())
