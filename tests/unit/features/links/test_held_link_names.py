"""`link down` finds a link by the names of its ends, or says what is wrong with them."""

import pytest

from vswitchctl.errors import VswitchctlError
from vswitchctl.features.links.holds import find_link
from vswitchctl.topology import load_text

TOPOLOGY = load_text("""
name: sdn
networks: {lan: {}, other: {}}
nodes:
  s1: {kind: bridge, network: lan, controller: "unix:/run/app.sock", bridge: br0}
  br0: {kind: bridge}
  rack: {kind: lan, network: other}
  wire: {kind: uplink, interface: eno2, lan: rack, bridge: br0}
  plain: {kind: linux-bridge, network: lan, bridge: br0}
  host1: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lan}}}
  two: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan}, eth1: {network: other}}}
  tagged: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan}, eth0.5: {network: other}}}
""").require()


@pytest.mark.parametrize(
    ("a", "b", "link"),
    [
        ("s1", "br0", ("br0", "s1")),
        ("s1", "host1", ("host1:eth0", "s1")),
        ("two:eth1", "br0", ("br0", "two:eth1")),
    ],
)
def test_a_link_is_found_in_both_orders(a: str, b: str, link: tuple[str, str]) -> None:
    assert find_link(TOPOLOGY, a, b, 1) == find_link(TOPOLOGY, b, a, 1) == link


@pytest.mark.parametrize(
    ("a", "b", "number", "text"),
    [
        ("s1", "hots1", 1, "no bridge or namespace named 'hots1'; did you mean 'host1'?"),
        ("s1", "host1:eth9", 1, "did you mean 'host1:eth0'?"),
        ("host1", "br0", 1, "'host1' is linked to s1"),
        ("plain", "br0", 1, "its kind is 'linux-bridge'"),
        ("rack", "br0", 1, "with its bridge: wire br0"),
        ("br0", "eno2", 1, "with its bridge: wire br0"),
        ("two", "br0", 1, "name an interface: two:eth0, two:eth1"),
        ("tagged:eth0", "br0", 1, "it has VLANs"),
        ("s1", "host1", 2, "has the number 2"),
    ],
)
def test_a_refusal_says_what_is_wrong(a: str, b: str, number: int, text: str) -> None:
    with pytest.raises(VswitchctlError) as refusal:
        find_link(TOPOLOGY, a, b, number)
    assert text in f"{refusal.value.message}; {refusal.value.remedy}"
