"""The lines of a file that the advice on a guessed task quotes are valid."""

import re
from functools import reduce

import pytest
import yaml

from vswitchctl.cli.parsing.guesses import SUBCOMMAND_ADVICE
from vswitchctl.cli.parsing.tasks import TASKS
from vswitchctl.topology.load import load_text

SITE = """\
name: t
hosts: [hv1]
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true, portgroups: {default: {}}}
  tap: {subnets: 10.9.0.0/24}
routers: {edge: {networks: [web], through_host: true}}
nodes:
  br0: {kind: bridge, host: hv1}
  ids: {kind: namespace, bridge: br0, interfaces: {eth0: {network: tap}}}
  a: {kind: namespace, interfaces: {eth0: {network: web, ip: 10.1.0.5/24, port_security: false}}}
links: [{ends: ["a:eth0", br0]}]
"""
VALUES = {
    "NETWORK": "web", "VM": "vm1", "NAME": "new", "ADDRESS": "10.1.0.5", "SENSOR": "ids", "BYTES": "1400",
    "SUBNET": "10.7.0.0/24", "NEXT_HOP": "10.1.0.5", "FIRST": "10.1.0.100", "LAST": "10.1.0.199",
}  # fmt: skip
PLACES = {
    ("floating", "forwards", "routes", "through_host"): ("routers", "edge"),
    ("dhcp", "mtu", "range"): ("networks", "web"),
    ("mirror", "qos: slow"): ("networks", "web", "portgroups", "default"),
    ("qos: {",): (),
    ("emulate",): ("links", 0),
    ("rack",): ("nodes",),
    ("NAME",): ("networks",),
}
ADVICE = [*TASKS.values(), SUBCOMMAND_ADVICE["network", "create"]]


@pytest.mark.parametrize("advice", [text for text in ADVICE if "apply FILE" in text])
def test_the_quoted_lines_make_a_valid_file(advice: str) -> None:
    document = yaml.safe_load(SITE)
    snippets = re.findall(r"'(\w+: [^']+)'", advice)
    assert snippets
    for snippet in snippets:
        (path,) = (path for starts, path in PLACES.items() if snippet.startswith(starts))
        line = re.sub(r"[A-Z][A-Z_]+", lambda word: VALUES[word[0]], snippet)
        reduce(lambda parent, key: parent[key], path, document).update(yaml.safe_load(line))
    load_text(yaml.safe_dump(document), "yaml", "t.yaml").require()
