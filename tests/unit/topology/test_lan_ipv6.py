"""The model and an upgrade know the IPv6 of a LAN whose network lists only IPv4."""

import pytest

from tests.support.samples.asserted_shop import errors_in
from vswitchctl.topology.changed_defaults import find_keys_after_0_14, find_upgrade_keys
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.lan_ipv6 import networks_with_foreign_routers

UPLINK = "  wire: {kind: uplink, bridge: br0, interface: eth0, network: lan}\n"
SITE = f"""
name: home
networks:
  lan: {{subnets: 192.168.1.0/24}}
acls:
  guest: [{{direction: out, action: deny, to: {{network: lan}}}}, {{direction: out, action: allow}}]
nodes:
  br0: {{kind: bridge}}
  guest: {{kind: namespace, bridge: br0, interfaces: {{eth0: {{network: lan, acls: guest}}}}}}
{UPLINK}"""


def test_an_assertion_relies_on_the_denial_unless_ipv6_is_exempt() -> None:
    text = SITE + "expect: {never: [{from: {interface: 'guest:eth0'}, to: {cidr: '2001:db8:1::/64'}}]}"
    assert errors_in(text) == []
    (error,) = errors_in(text.replace("0/24", "0/24, exempt_ipv6: true"))
    assert "is broken" in error


@pytest.mark.parametrize(
    ("old", "new", "needs_key"),
    [
        ("", "", True),
        (UPLINK, "", False),
        ("acls: guest", "acls: guest, ip: auto", False),
        ("192.168.1.0/24", "[192.168.1.0/24, '2001:db8:1::/64']", False),
        ("{network: lan}}", "{cidr: 192.168.1.0/24}}", False),
    ],
)
def test_an_upgrade_keeps_only_the_ipv6_that_may_work(old: str, new: str, needs_key: bool) -> None:
    topology = load_text(SITE.replace(old, new).replace("ip: auto", "ip: 192.168.1.7/24")).require()
    for find_keys in (find_upgrade_keys, find_keys_after_0_14):
        assert any(key.path[-1] == "exempt_ipv6" for key in find_keys(topology)) == needs_key


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [("", "", {"lan"}), (UPLINK, "", set()), ("0/24", "0/24, adopted: true", set())],
)
def test_advertisements_are_withheld_only_beside_foreign_routers(
    old: str, new: str, expected: set[str]
) -> None:
    text = SITE.replace(old, new)
    if "adopted" in new:
        text = text.replace(
            UPLINK, "  virbr0: {kind: linux-bridge, external: true, bridge: br0, network: lan}\n"
        )
    assert networks_with_foreign_routers(load_text(text).require()) == expected
