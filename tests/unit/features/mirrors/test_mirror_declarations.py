"""Mirrors that cannot work are refused, and paths that break later are reported."""

import pytest
import yaml

from openflow_apps.mirrors import APP
from tests.support.documents import topology as documented_topology
from tests.support.installed.mirror_steps import mirror_the_database
from tests.support.paths import ROOT
from tests.support.samples.pipeline_document import lines_of
from tests.support.simulation.compiled import allocated, compiled_with_ports
from vswitchctl.features.mirrors.health import judge_path
from vswitchctl.features.mirrors.paths import MAX_SENSORS, locate_sensor
from vswitchctl.features.mirrors.plan import warn_of_mirrors
from vswitchctl.model.state.resources import Facts, Owner
from vswitchctl.model.switch import Switch, TunnelGuard, TunnelPacket
from vswitchctl.model.switch_mirrors import MirrorTarget, SwitchMirror
from vswitchctl.topology import load_text
from vswitchctl.topology.change_set import node_change_set
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.queries.mirrors import list_mirrored_interfaces
from vswitchctl.topology.validate import edit_errors

SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1/24}, hv2: {address: 192.0.2.2/24}, hv3: {address: 192.0.2.3/24}}
tenants: {red: {}, sec: {}}
networks:
  web: {tenant: red, mtu: 1450}
  span: {tenant: sec, local_mtu: true}
nodes:
  br1: {kind: bridge, host: hv1}
  br2: {kind: bridge, host: hv2}
  br3: {kind: bridge, host: hv3}
  ids: {kind: namespace, tenant: sec, bridge: br2, interfaces: {eth0: {network: span}}}
  web1:
    kind: namespace
    tenant: red
    movable: true
    bridge: br1
    interfaces: {eth0: {network: web, mirror: {to: "ids:eth0", cross_tenant: true}}}
links: [{ends: [br1, br2], encryption: none}]
"""
MIRROR = 'mirror: {to: "ids:eth0", cross_tenant: true}'
NEIGHBOUR = "  spy: {kind: namespace, tenant: sec, bridge: br2, interfaces: {eth0: {network: span}}}\nlinks:"


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (", cross_tenant: true", "", "would let tenant 'sec' read the traffic of tenant 'red'"),
        ("ids:eth0", "ids", "unknown interface 'ids'"),
        ("ids:eth0", "web1:eth0", "cannot have the key 'mirror'"),
        ("links:", NEIGHBOUR, "network 'span' also has 'spy:eth0'"),
        ("span: {tenant: sec", "span: {libvirt: true, tenant: sec", "also has the key 'libvirt'"),
        ("{network: span}", "{network: span, mtu: 1400}", "sensor 'ids:eth0' has MTU 1400"),
        ("mtu: 1450", "local_mtu: true", "the tunnel from bridge 'br1' to the sensor has MTU 1450"),
        ("bridge: br1", "bridge: br3", "no link or tunnel leads from bridge 'br3' to bridge 'br2'"),
        (
            "mtu: 1450",
            f"mtu: 1450, libvirt: true, portgroups: {{default: {{{MIRROR}}}}}",
            "from bridge 'br3'",
        ),
        ("network: web,", "network: web, trunk: all,", "does not copy the tagged traffic"),
        ("br1: {kind: bridge", "br1: {network: web, kind: linux-bridge", "not on an Open vSwitch bridge"),
    ],
)
def test_a_mirror_that_cannot_work_is_refused(old: str, new: str, message: str) -> None:
    load_text(SITE).require()
    assert message in "\n".join(error.message for error in load_text(SITE.replace(old, new)).errors)


def test_the_number_of_sensors_is_limited() -> None:
    document = yaml.safe_load(SITE)
    groups = {f"g{number}": {"mirror": {"to": f"ids:x{number}"}} for number in range(MAX_SENSORS)}
    document["networks"]["web"] |= {"libvirt": True, "portgroups": groups}
    assert any("the limit is 64" in error.message for error in load_text(yaml.safe_dump(document)).errors)


def test_hosts_on_a_physical_lan_need_a_tunnel_or_a_local_sensor() -> None:
    document = yaml.safe_load((ROOT / "tests/acceptance/shop.yaml").read_text())
    mirror_the_database(document)
    stored = allocated(load_text(yaml.safe_dump(document)).require())
    counters = {134, 135}  # These tables count the traffic with the outside.
    for host, tables in (("hv1", counters), ("hv3", {130, 131, 132, 133} | counters)):
        flows = compiled_with_ports(stored, Facts(host=host)).flows[f"br-{host}"]
        assert {table for table, _ in lines_of(flows.items()) if table >= 130} == tables
    document["nodes"]["ids"]["bridge"] = "br-hv1"
    (error,) = load_text(yaml.safe_dump(document)).errors
    assert "'kind: overlay'" in error.remedy


def test_a_bridge_on_the_path_drops_copies_of_forged_tunnel_packets() -> None:
    owner = Owner("site", "nodes/br1")
    mirror = SwitchMirror(MirrorTarget(owner, 9, 1), None, ((1, None),), (), (), ())
    guard = TunnelGuard((TunnelPacket(2, 4, 4789),), frozenset())
    switch = Switch("br1", owner, (), (), (), tunnel_guard=guard, features={"mirrors": (mirror,)})
    first, _ = [line for table, line in lines_of(APP.compile(switch)) if table == 120]
    assert first.endswith("udp_dst=4789,reg0=0x9/0xffff actions=drop")


def test_a_change_of_one_node_cannot_break_a_mirror() -> None:
    before = load_text(SITE).require()
    (issue,), _ = edit_errors(node_change_set(before, "ids", None).applied(before), before)
    assert "unknown interface 'ids:eth0'" in issue.message
    shared = load_text(SITE.replace(f", {MIRROR}", "").replace("links:", NEIGHBOUR)).require()
    (issue,), _ = edit_errors(shared.model_copy(update={"nodes": shared.nodes | before.nodes}), before)
    assert "needs a network of its own" in issue.message


def test_a_plan_warns_of_hosts_without_a_path_and_of_a_removed_mirror() -> None:
    mirrored, plain = load_text(SITE).require(), load_text(SITE.replace(f", {MIRROR}", "")).require()
    _, migration = map(str, warn_of_mirrors(mirrored, None))
    assert "migrates to one of these hosts: hv3;" in migration
    (removal,) = map(str, warn_of_mirrors(plain, allocated(mirrored)))
    assert removal == "sensor 'ids:eth0' will no longer receive the traffic of interface 'web1:eth0'"
    assert not list(warn_of_mirrors(load_text(documented_topology("monitored")).require(), None))


@pytest.mark.parametrize(
    ("bridge", "failed", "health", "reason"),
    [("br1", (), "ok", ""), ("br1", [("br1", "br2")], "down", "br2 is down"), ("br3", (), "down", "no link")],
)
def test_a_broken_path_is_a_fault(
    bridge: str, failed: list[tuple[str, str]], health: str, reason: str
) -> None:
    topology = load_text(SITE).require()
    stored = allocated(topology, failed=frozenset(failed))
    sensor = locate_sensor(topology, wires(topology, stored.failed), "ids:eth0")
    view = judge_path(stored, sensor, bridge, list_mirrored_interfaces(topology))
    assert view.severity == health and reason in view.reason
