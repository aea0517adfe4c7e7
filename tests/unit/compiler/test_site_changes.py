"""Check that a change on a site of many hosts compiles correctly, and compiles only what has changed."""

from collections import Counter
from cProfile import Profile
from dataclasses import replace

import pytest

from tests.support.simulation.changing_site import ChangingSite, random_versions
from vswitchctl.compiler import layout_parts
from vswitchctl.compiler.compile import Compiler, compile_topology
from vswitchctl.compiler.wiring import compile_tunnel_ends_and_uplinks, compile_wiring
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Facts
from vswitchctl.pipeline.app import load_apps
from vswitchctl.topology.layout_and_policy import is_same_layout

SITE_WIDE_WORK = {"compute_paths", "_compile_router", "lan_gateways"}


def count_calls(compiler: Compiler, stored: Stored, facts: Facts) -> Counter[str]:
    """Compile a topology, and count the calls of each Python function."""
    with Profile() as profile:
        compiler.compile({"site": stored}, facts)
    calls = Counter[str]()
    for entry in profile.getstats():
        calls[getattr(entry.code, "co_name", "")] += entry.callcount
    return calls


def warm_compiler(site: ChangingSite) -> Compiler:
    compiler = Compiler(load_apps())
    assert count_calls(compiler, *site.inputs()).keys() >= {*SITE_WIDE_WORK, "_without_vms", "_build_table"}
    return compiler


@pytest.mark.parametrize("seed", range(4))
def test_changes_give_the_result_of_the_unreduced_layout(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    apps = load_apps()
    compiler = Compiler(apps)
    for stored, facts in random_versions(seed, 15):
        with monkeypatch.context() as patch:
            patch.setattr(layout_parts, "with_only_nodes", lambda layout, _: layout)
            complete = compile_topology(stored, facts, apps)
        assert compiler.compile({"site": stored}, facts) == complete


@pytest.mark.parametrize(("hosts", "vms"), [(3, 24), (9, 120)])
def test_a_new_remote_vm_compiles_only_its_own_entries(hosts: int, vms: int) -> None:
    site = ChangingSite(hosts, vms)
    compiler = warm_compiler(site)
    stored, facts = site.inputs()
    site.places[vms] = 1
    calls = count_calls(compiler, replace(stored, topology=site.inputs()[0].topology), facts)
    assert calls.keys().isdisjoint({*SITE_WIDE_WORK, "_without_vms"})
    assert calls["_named_endpoint"] == calls["_endpoint_entries"] == 1
    # The VM needs flows for switching, MAC learning, ARP replies and routing.
    assert calls["_build_table"] == 4


def test_a_switch_over_builds_the_same_few_flows_on_any_site() -> None:
    counts = set()
    for hosts, vms in (3, 36), (9, 120):
        site = ChangingSite(hosts, vms)
        site.migrating.add(5)
        compiler = warm_compiler(site)
        _, facts = site.inputs()
        site.places[5] = 0
        calls = count_calls(compiler, site.inputs()[0], facts)
        assert calls.keys().isdisjoint({*SITE_WIDE_WORK, "_named_endpoint"})
        counts.add(calls["_build_table"])
    # The flows switch to the VM, flood to the VM, reply to ARP requests and detect a duplicate MAC address.
    # The fifth table belongs to the underlay app, and is empty on this bridge.
    assert counts == {5}


def test_an_apply_reuses_the_results_of_its_plan() -> None:
    site = ChangingSite(3, 12)
    compiler = warm_compiler(site)
    stored, facts = site.inputs()
    calls = count_calls(compiler, replace(stored, topology=site.topology()), facts)
    assert calls.keys().isdisjoint({"local_part", "_without_vms", "_build_table"})


def test_networks_on_one_trunk_share_their_paths() -> None:
    assert count_calls(Compiler(()), *ChangingSite(5, 12).inputs())["compute_paths"] == 1


def test_the_order_of_floating_ips_is_part_of_the_layout() -> None:
    topology = ChangingSite(2, 2).topology()
    pairs = [("10.3.0.5", "vm0"), ("10.3.0.6", "vm1")]
    routers = (
        topology.routers["edge"].model_copy(update={"floating": dict(ips)}) for ips in (pairs, pairs[::-1])
    )
    first, second = (topology.model_copy(update={"routers": {"edge": router}}) for router in routers)
    assert first == second
    assert not is_same_layout(first, second)


@pytest.mark.parametrize("kernel", [False, True])
def test_tunnel_ends_and_uplinks_match_the_complete_wiring(kernel: bool) -> None:
    topology = ChangingSite(3, 12, overlay=True).topology()
    facts = Facts(host="hv0", system_datapath=kernel)
    wiring = compile_wiring(topology, facts)
    assert wiring.uplinks if kernel else wiring.ends
    assert compile_tunnel_ends_and_uplinks(topology, facts, "") == (wiring.ends, wiring.uplinks)
