"""`verify` says what it assumes about the underlay and about fragments."""

import pytest

from vswitchctl.diagnostics.verification.assumptions import assumptions
from vswitchctl.topology.load import load_text

SITE = """\
name: site
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
networks:
  web: {subnets: 10.1.0.0/24, libvirt: true}
nodes:
  fabric: {kind: overlay, hosts: all, encryption: ENCRYPTION}
"""


@pytest.mark.parametrize(
    ("encryption", "start"),
    [("none", "Tunnels are not authenticated."), ("wireguard", "WireGuard authenticates the tunnels.")],
)
def test_the_assumption_about_the_underlay_follows_the_encryption(encryption, start):
    topology = load_text(SITE.replace("ENCRYPTION", encryption), "yaml").require()
    (underlay,) = (view for view in assumptions(topology, ()) if view.kind == "underlay")
    assert underlay.text.startswith(start) and "hv2" in underlay.text


def test_a_denial_that_fragments_skip_is_named():
    acls = """acls:
  port: [{direction: in, action: deny, stateful: false, protocol: udp, ports: 5000}]
  from-zero: [{direction: in, action: deny, stateful: false, protocol: udp, ports: 0-5000}]
  stateful: [{direction: in, action: deny, protocol: udp, ports: 5000}]
"""
    topology = load_text(SITE.replace("ENCRYPTION", "none") + acls, "yaml").require()
    (fragments,) = (view for view in assumptions(topology, ()) if view.kind == "fragments")
    assert fragments.entities == ("acls/port",)
