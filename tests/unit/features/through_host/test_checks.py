"""The key `through_host` expands into ordinary objects, and its mistakes are refused at the user's line."""

import json
from types import SimpleNamespace

import pytest

from vswitchctl.features.through_host.plan import warn_about_new_exit_hosts
from vswitchctl.model.document.used_keys import required_releases
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.through_host import find_exits

FILE = """
name: t
networks:
  web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers:
  edge: {networks: [web], through_host: true, forwards: [{port: 80-90, to: web1}]}
  back: {networks: [db]}
nodes:
  br0: {kind: bridge}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.9/24}}}
"""
EXIT = "through_host: true"


def test_the_names_and_addresses_never_change():
    topology = load_text(FILE).require()
    (found,) = find_exits(topology)
    assert (found.device, sorted(found.host_addresses)) == (
        "exit-f93083ff",
        ["198.19.86.101/30", "fd76:7377:6974:d599::1/64"],
    )
    assert "0.9.0" in required_releases(topology)


def test_the_stored_form_loads_as_the_same_topology():
    topology = load_text(FILE).require()
    stored = json.dumps(topology.model_dump(mode="json", by_alias=True, exclude_defaults=True))
    assert load_text(stored, "json").require() == topology


@pytest.mark.parametrize(
    "text",
    [
        FILE.replace(EXIT, f"{EXIT}, routes: {{to: 10.20.0.0/16}}"),
        FILE.replace("to: web1", "to: web1, host_address: 10.9.0.1"),
    ],
)
def test_a_further_way_is_stored_and_needs_the_release_that_opens_it(text):
    topology = load_text(text).require()
    stored = json.dumps(topology.model_dump(mode="json", by_alias=True, exclude_defaults=True))
    assert load_text(stored, "json").require() == topology
    assert "0.10.0" in required_releases(topology)


IPV6_FORWARD = FILE.replace("ip: 10.1.0.9/24", 'ip: [10.1.0.9/24, "fd00:1::9/64"]').replace(
    "to: web1}", 'to: web1}, {port: 80, to: web1, host_address: "2001:DB8::2"}'
)


def test_only_a_forward_with_an_ipv6_address_opens_in_ipv6():
    (without,) = find_exits(load_text(FILE).require())
    assert not without.ipv6_ports
    topology = load_text(IPV6_FORWARD).require()
    (found,) = find_exits(topology)
    assert found.ports == without.ports
    assert [tuple(map(str, port)) for port in found.ipv6_ports] == [("tcp", "80", "2001:db8::2")]
    assert "0.15.0" in required_releases(topology)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("2001:DB8::2", "::1", "cannot forward"),
        ("2001:DB8::2", "fe80::2", "cannot forward"),
        ("2001:DB8::2", "2001:db8::2%eth0", "cannot be forwarded"),
        ("2001:DB8::2", "2001:db8::2/64", "not an IPv6 address"),
        ("80, to: web1", "80, check: tcp, to: web1", "cannot check"),
        ("80, to: web1", "80, to: [web1, 'web1:81']", "cannot balance"),
        ("80, to: web1", "80, to: 10.1.0.9", "cannot lead to an address"),
        (', "fd00:1::9/64"', "", "no IPv6 address"),
        ("{port: 80-90,", "{port: 80-90, host_address: '2001:db8::2',", "already forwarded"),
    ],
)
def test_a_mistake_in_an_ipv6_forward_is_refused(old, new, message):
    errors = load_text(IPV6_FORWARD.replace(old, new)).errors
    assert any(message in one.message and "forwards[1]" in one.path for one in errors), errors


def test_a_router_without_ipv6_leaves_the_ipv6_of_the_host_alone():
    text = FILE.replace("[db]}", f"[db], {EXIT}}}")
    assert [len(found.transits) for found in find_exits(load_text(text).require())] == [2, 1]


@pytest.mark.parametrize(
    ("old", "new", "path", "message"),
    [
        (EXIT, "through_host: hv1", "routers.edge.through_host", "unknown host 'hv1'"),
        (EXIT, "through_host: [1]", "routers.edge.through_host", "expected true or the name of a host"),
        (EXIT, f"{EXIT}, nat: 192.0.2.1", "routers.edge.nat", "cannot have 'nat'"),
        (EXIT, f"{EXIT}, outside: db", "routers.edge.outside", "cannot have 'outside'"),
        (EXIT, f"{EXIT}, routes: {{to: default, via: 10.1.0.9}}", "routers.edge.routes", "a default route"),
        ("[db]}", f"[db], {EXIT}, routes: {{to: 'fd00:9::/64'}}}}", "routers.back.routes", "needs IPv6"),
        (
            "[db]}",
            "[db], routes: [{to: 10.9.0.0/16, via: 10.2.0.9, through_host: true}]}",
            "routers.back.routes[0]",
            "exit host",
        ),
        (
            "to: web1}",
            "to: web1, host_address: 127.0.0.1}",
            "routers.edge.forwards[0].host_address",
            "cannot forward",
        ),
        (EXIT, f"{EXIT}, transit: 10.9.0.0/31", "routers.edge.transit", "at least four addresses"),
        (EXIT, f"{EXIT}, bridge: br9", "routers.edge.bridge", "has no bridge 'br9'"),
        ("[db]}", "[db], transit: 10.9.0.0/30}", "routers.back.transit", "needs 'through_host'"),
        ("name: t", "name: t\nhosts: [hv1, hv2]", "routers.edge.through_host", "several hosts"),
        ("  web1:", "  br1: {kind: bridge}\n  web1:", "routers.edge.through_host", "several bridges"),
        ("db1", "edge-exit", "routers.edge.through_host", "that name is already used"),
        ("network: db, ip: 10.2.0.9/24", "network: edge-transit", "nodes.db1", "cannot be used for anything"),
        (
            "[db]}",
            f"[db], {EXIT}, forwards: [{{port: 90, to: db1}}]}}",
            "routers.back.forwards",
            "router 'edge' already forwards port 90",
        ),
        (
            "  web1:",
            '  me: {kind: host-port, bridge: br0, interfaces: {me0: {network: web, ip: "fd00:1::5/64"}}}\n'
            "  web1:",
            "nodes.me",
            "the host already reaches fd00:1::/64",
        ),
    ],
)
def test_a_mistake_is_refused(old, new, path, message):
    findings = load_text(FILE.replace(old, new)).findings
    assert any(one.path.startswith(path) and message in one.message and one.line for one in findings), (
        findings
    )


@pytest.mark.parametrize(
    ("key", "text"),
    [
        (f"{EXIT}, floating: {{192.0.2.999: web1}}", "not an IPv4 address"),
        (f"{EXIT}, transit: 10.1.0.0/30", "overlaps the router's subnet 10.1.0.0/24"),
    ],
)
def test_a_mistake_causes_no_errors_about_the_expanded_objects(key, text):
    (error,) = load_text(FILE.replace(EXIT, key)).errors
    assert text in error.message


def test_a_misspelt_key_gets_a_suggestion():
    errors = load_text(FILE.replace(EXIT, "through-host: true")).errors
    assert "did you mean 'through_host'?" in [error.remedy for error in errors]


def test_the_plan_names_a_new_exit_host():
    text = FILE.replace("name: t", "name: t\nhosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}")
    text = text.replace("br0: {kind: bridge}", "mesh: {kind: overlay, hosts: all, encryption: none}").replace(
        "br0", "br-hv2"
    )
    first, second = (
        load_text(text.replace(EXIT, f"through_host: {one}")).require() for one in ("hv1", "hv2")
    )
    stored = SimpleNamespace(topology=first, home="hv1")
    assert list(warn_about_new_exit_hosts(first, stored)) == []
    (warning,) = map(str, warn_about_new_exit_hosts(second, stored))
    assert "the exit moves from host 'hv1' to host 'hv2'" in warning


def test_hosts_that_share_only_a_vlan_trunk_are_refused():
    text = FILE.replace("name: t", "name: t\nhosts: [hv1, hv2]").replace(EXIT, "through_host: hv1")
    text = text.replace(
        "br0: {kind: bridge}", "rack: {kind: lan, hosts: all, interface: eno1, trunk: {web: 5}}"
    )
    text = text.replace("bridge: br0", "bridge: br-hv2")
    assert any("a VLAN trunk does not carry" in one.remedy for one in load_text(text).findings)
