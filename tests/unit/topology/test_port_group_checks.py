"""A mistake that is reported for a declared interface is a warning for a port group."""

import pytest

from vswitchctl.topology.load import load_text

UPLINK = "wan: {kind: uplink, bridge: br0, interface: eth1, network: web, rate: 10mbit}"


def warnings(groups: str, nodes: str = "", bridge: str = "", networks: str = "") -> dict[str, str]:
    """Return the warnings of a valid file by their key paths."""
    document = load_text(f"""
name: site
networks:
  web: {{subnets: 10.1.0.0/24, dhcp: {{address: 10.1.0.2}}, range: 10.1.0.10-10.1.0.99, libvirt: true,
        portgroups: {{{groups}}}}}
  {networks}
nodes:
  br0: {{kind: bridge, {bridge}}}
  {nodes}
qos:
  gold: {{min_rate: 6mbit}}
  line: {{max_rate: {{in: 5mbit}}, mechanism: queue}}
  both: {{min_rate: 1mbit, max_rate: 5mbit, mechanism: queue}}
""")
    document.require()
    found = {warning.path: warning.message for warning in document.warnings}
    assert len(found) == len(document.warnings)
    return found


@pytest.mark.parametrize(
    ("settings", "key", "text"),
    [
        ("dhcp_server: true", "dhcp_server", "port group 'web/a' cannot be a DHCP server"),
        ("learn_limit: 5", "learn_limit", "has no effect"),
        ("port_security: false, router: true", "router", "has no effect"),
        ("port_security: false, allowed: {ip: 10.1.0.200}", "allowed", "has no effect"),
        ('description: "a\\eb"', "description", "control character U+001B"),
    ],
)
def test_a_key_of_a_port_group_is_checked_like_that_of_an_interface(
    settings: str, key: str, text: str
) -> None:
    ((path, message),) = warnings(f"a: {{{settings}}}").items()
    assert path == f"networks.web.portgroups.a.{key}"
    assert text in message


def test_a_trunk_names_the_networks_that_it_leaves_out() -> None:
    assert warnings("a: {trunk: all}", networks="db: {vlan: 7}") == {}
    (message,) = warnings("a: {trunk: all}", networks="db: {}").values()
    assert message.endswith("because they have no VLAN tag: db")


@pytest.mark.parametrize("profile", ["gold", "line"])
def test_queues_on_the_userspace_datapath_are_reported(profile: str) -> None:
    ((path, message),) = warnings(f"a: {{qos: {profile}}}", bridge="datapath: netdev").items()
    assert path == "networks.web.portgroups.a.qos"
    assert message.startswith("bridge 'br0' has 'datapath: netdev'")


def test_one_vm_of_each_port_group_must_fit_into_an_uplink() -> None:
    assert warnings("a: {qos: gold}", UPLINK) == {}
    message = warnings("a: {qos: gold}, b: {qos: gold}", UPLINK)["nodes.wan.rate"]
    assert "only 10mbit, but the min_rate values of 2 interfaces add up to 12mbit" in message


def test_a_guarantee_above_the_rate_of_a_receiving_port_group_is_reported() -> None:
    ((path, message),) = warnings("a: {qos: gold}, b: {qos: line}").items()
    assert path == "qos.line.max_rate"
    assert "a VM of port group 'web/b' on bridge 'br0' is limited to 5mbit" in message


def test_a_guarantee_that_meets_no_queue_is_reported() -> None:
    assert "no effect for a VM of port group 'web/a'" in warnings("a: {qos: gold}")["qos.gold.min_rate"]


def test_the_queue_of_a_port_group_gives_effect_to_a_guarantee() -> None:
    assert warnings("a: {qos: both}") == {}
    declared = "ns: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: auto, qos: both}}}"
    assert warnings("a: {qos: line}", declared) == {}


def test_a_port_group_with_a_dot_in_its_name_is_no_vlan_interface() -> None:
    assert warnings("a.7: {qos: line}") == {}
