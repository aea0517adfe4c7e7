"""What `validate --failures` lists, and when a plan warns that a redundancy is removed."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.paths import TOPOLOGIES
from tests.support.samples.changed_shop import stored
from vswitchctl.changes import redundancy
from vswitchctl.changes.declared.view import with_declared_plan
from vswitchctl.diagnostics.verification.failures.weak_points import find_weak_points
from vswitchctl.model.views.plan import PlanView
from vswitchctl.topology.addresses.automatic import with_chosen_addresses

RING = """
name: ring
networks: {web: {subnets: 10.1.0.0/24}}
nodes:
  a: {kind: bridge}
  b: {kind: bridge}
  c: {kind: bridge}
  x: {kind: namespace, bridge: a, interfaces: {eth0: {network: web, ip: auto}}}
  z: {kind: namespace, bridge: c, interfaces: {eth0: {network: web, ip: auto}}}
links:
  - {ends: [a, b]}
  - {ends: [b, c]}
  - {ends: [a, c]}
"""
CHAIN = RING.replace("  - {ends: [a, c]}\n", "")

SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1/24, underlay: eth1}, hv2: {address: 192.0.2.2/24, underlay: eth1}}
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, range: 10.1.0.2-10.1.0.254, libvirt: true}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge: {networks: [web], outside: wan, nat: 198.51.100.10, routes: [{to: default, via: 198.51.100.1}]}
nodes:
  br1: {kind: bridge, host: hv1}
  br2: {kind: bridge, host: hv2}
  rack: {kind: lan}
  up1: {kind: uplink, bridge: br1, interface: eno1, lan: rack, trunk: {wan: 100}}
  up2: {kind: uplink, bridge: br2, interface: eno1, lan: rack, trunk: {wan: 100}}
links:
  - {ends: [br1, br2], encryption: none}
"""
ONE_UPLINK = "\n".join(line for line in SITE.splitlines() if "up2" not in line)
BONDED = ONE_UPLINK.replace("interface: eno1", "interface: [eno1, eno2]")
EXIT_HOST = "\n".join(
    line for line in SITE.splitlines() if "rack" not in line and "  wan:" not in line
).replace("outside: wan, nat: 198.51.100.10, routes: [{to: default, via: 198.51.100.1}]", "through_host: hv1")

FIREWALLS = """
name: firewalls
networks: {web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}, dmz: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}}
routers: {edge: {networks: [web, dmz], routes: [{to: default, via: 10.2.0.9}]}}
nodes:
  a: {kind: bridge}
  x: {kind: namespace, bridge: a, interfaces: {eth0: {network: web, ip: auto}}}
  fw1: {kind: namespace, bridge: a, interfaces: {eth0: {network: dmz, ip: auto, allowed: [{ip: 10.2.0.9}]}}}
  fw2: {kind: namespace, bridge: a, interfaces: {eth0: {network: dmz, ip: auto, allowed: [{ip: 10.2.0.9}]}}}
"""
ONE_FIREWALL = "\n".join(line for line in FIREWALLS.splitlines() if "fw2" not in line)


def renamed(text: str, name: str) -> str:
    return re.sub(rf"\b{name}\b", "other", text)


def effects(text: str) -> dict[str, list[str]]:
    points = find_weak_points(stored(text).topology).weak_points
    return {f"{one.kind} {one.name}": list(map(str, (*one.cuts_off, *one.separates))) for one in points}


def warnings(old: str, new: str) -> list[str]:
    versions = [stored(text) for text in (old, new)]
    before, after = (replace(one, topology=with_chosen_addresses(one.topology)) for one in versions)
    view = with_declared_plan(PlanView(topology="any", generation=1, changes=(), flows=()), before, after)
    return [warning.message for warning in view.warning_details if warning.code.startswith("redundancy")]


def test_the_command_lists_the_weak_points_and_succeeds(tmp_path: Path) -> None:
    cli = CommandLine(tmp_path / "no-daemon", tmp_path)
    file = cli.write("ring.yaml", CHAIN)
    result = cli.run("validate", file, "--failures")
    assert result.code == 0
    assert "A failure of bridge b\n  separates x:eth0 from z:eth0\n" in result.out
    assert result.out.endswith("The topology has 3 weak points.\n")
    reply = json.loads(cli.run("validate", file, "--failures", "--json").out)
    assert reply["failures"]["weak_points"][1] == {
        "kind": "link",
        "name": "a--b",
        "separates": [{"endpoints": ["x:eth0"], "peers": ["z:eth0"]}],
        "cuts_off": [],
    }
    cli.write(file, CHAIN.replace("[a, b]", "[a, missing]"))
    result = cli.run("validate", file, "--failures", "--json")
    assert (result.code, json.loads(result.out)["failures"]) == (1, None)


@pytest.mark.parametrize("text", [RING, FIREWALLS, (TOPOLOGIES / "leaf-spine.yaml").read_text()])
def test_a_redundant_topology_has_no_weak_point(text: str) -> None:
    assert effects(text) == {}


def test_a_linux_bridge_is_no_detour() -> None:
    text = RING.replace("b: {kind: bridge}", "b: {kind: linux-bridge, network: web}")
    assert effects(text) == {"link a--c": ["separates x:eth0 from z:eth0"]}


def test_a_standby_replaces_an_uplink_or_a_host_but_may_be_on_the_wrong_side_of_a_tunnel() -> None:
    assert effects(SITE) == {
        "link br1--br2": [
            "may cut VMs of web on hv1, VMs of web on hv2 off from the outside behind up1, up2 "
            "(network wan), depending on the active gateway",
            "separates VMs of web on hv1 from VMs of web on hv2",
        ]
    }


def test_an_uplink_that_is_also_the_underlay_takes_the_tunnels_with_it() -> None:
    text = SITE.replace("interface: eno1", "interface: eth1, shared_with_host: true")
    assert effects(text)["uplink up1"] == [
        "cuts VMs of web on hv1 off from the outside behind up1, up2 (network wan)",
        "separates VMs of web on hv1 from VMs of web on hv2",
    ]


def test_a_bond_survives_but_its_host_does_not() -> None:
    assert effects(ONE_UPLINK).keys() - effects(BONDED).keys() == {"uplink up1"}
    assert effects(BONDED)["host hv1"] == [
        "cuts VMs of web on hv2 off from the outside behind up1 (network wan)"
    ]


def test_an_exit_host_is_a_weak_point_of_the_other_hosts() -> None:
    assert effects(EXIT_HOST).keys() == {"host hv1", "bridge br1", "link br1--br2", "uplink edge-exit"}


def test_an_endpoint_loses_only_the_lans_to_which_it_has_a_way() -> None:
    def lost_lans(text: str) -> set[str]:
        point = find_weak_points(stored(text).topology).weak_points[0]
        return {cut.network for cut in point.cuts_off if "try-web:eth0" in cut.endpoints}

    routed = (TOPOLOGIES / "web-shop.yaml").read_text()
    assert lost_lans(routed) == {"outside", "web", "db"}
    apart = routed.partition("\nexpect:")[0].replace("[web, db]", "[web]")
    apart = apart.replace("    gateway: 10.2.0.1\n", "")
    apart = apart.replace("10.2.0.254\n    dhcp: true", "10.2.0.253\n    dhcp: {address: 10.2.0.254}")
    assert lost_lans(apart) == {"outside", "web"}


def test_the_only_next_hop_is_a_weak_point() -> None:
    assert effects(ONE_FIREWALL) == {
        "link a--fw1:eth0": ["cuts x:eth0 off from the outside behind fw1:eth0 (network dmz)"]
    }


def test_an_uplink_that_hears_no_heartbeats_is_no_standby() -> None:
    text = """
name: site
hosts: {hv1: {}, hv2: {}, hv3: {}}
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, range: 10.1.0.2-10.1.0.254, libvirt: true}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge: {networks: [web], outside: wan, nat: 198.51.100.10, routes: [{to: default, via: 198.51.100.1}]}
nodes:
  br1: {kind: bridge, host: hv1}
  br2: {kind: bridge, host: hv2}
  br3: {kind: bridge, host: hv3}
  rack: {kind: lan}
  both1: {kind: uplink, bridge: br1, interface: eno1, lan: rack, trunk: {wan: 100, web: 101}}
  wan2: {kind: uplink, bridge: br2, interface: eno1, lan: rack, trunk: {wan: 100}}
  wan3: {kind: uplink, bridge: br3, interface: eno1, lan: rack, trunk: {wan: 100}}
  web2: {kind: uplink, bridge: br2, interface: eno2, lan: rack, trunk: {web: 101}}
  web3: {kind: uplink, bridge: br3, interface: eno2, lan: rack, trunk: {web: 101}}
"""
    assert "host hv1" not in effects(text)
    lone_standby = "\n".join(line for line in text.splitlines() if "wan3" not in line)
    lone_standby = lone_standby.replace("web", "app")  # The first name wins the choice of a network.
    assert "host hv1" in effects(lone_standby)


def test_what_the_file_cannot_say_is_named() -> None:
    assert find_weak_points(stored(RING).topology).not_judged == ()
    named = "\n".join(find_weak_points(stored(SITE).topology).not_judged)
    for words in ("behind these uplinks: up1, up2", "tunnels of these bridges: br1, br2", "quorum"):
        assert words in named
    controlled = CHAIN.replace(
        "c: {kind: bridge", "c: {kind: bridge, controller: 'unix:/run/app', network: web"
    )
    (line,) = find_weak_points(stored(controlled).topology).not_judged
    assert "your own controller" in line


def test_the_machines_of_a_lan_that_a_router_takes_to_the_outside_are_named_as_not_judged() -> None:
    words = "for the undeclared machines in these networks: web"
    assert words not in "\n".join(find_weak_points(stored(SITE).topology).not_judged)
    with_lan = SITE.replace("trunk: {wan: 100}", "trunk: {wan: 100, web: 101}")
    assert words in "\n".join(find_weak_points(stored(with_lan).topology).not_judged)


@pytest.mark.parametrize(
    ("old", "new", "failure"),
    [
        (RING, CHAIN, "a failure of bridge b separates x:eth0 from z:eth0"),
        (RING, renamed(CHAIN, "b"), "a failure of bridge other separates"),
        (SITE, ONE_UPLINK, "a failure of host hv1 cuts VMs of web on hv2 off"),
        (SITE, EXIT_HOST, "a failure of host hv1 cuts VMs of web on hv2 off"),
        (BONDED, ONE_UPLINK, "a failure of uplink up1 cuts"),
        (FIREWALLS, ONE_FIREWALL, "a failure of link a--fw1:eth0 cuts x:eth0 off"),
    ],
)
def test_a_plan_warns_that_a_redundancy_is_removed(old: str, new: str, failure: str) -> None:
    (message,) = warnings(old, new)
    assert message.startswith("the change removes a redundancy") and failure in message
    assert warnings(new, old) == []


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (CHAIN, renamed(CHAIN, "b")),
        (CHAIN, renamed(CHAIN, "a")),
        (ONE_UPLINK, renamed(ONE_UPLINK, "up1")),
        (CHAIN.replace("bridge: c", "bridge: b"), renamed(CHAIN, "a")),
        (CHAIN, CHAIN.replace("  - {ends: [b, c]}\n", "")),
    ],
)
def test_a_rename_a_move_or_a_cut_removes_no_redundancy(old: str, new: str) -> None:
    assert warnings(old, new) == []


STUB = RING.replace(
    "links:\n",
    """  d: {kind: bridge}
  y: {kind: namespace, bridge: d, interfaces: {eth0: {network: web, ip: auto}}}
links:
  - {ends: [a, d]}
""",
)


@pytest.mark.parametrize(
    ("old", "new", "failed", "is_cut"),
    [
        (RING, CHAIN, {("a", "b")}, True),
        (RING, CHAIN, {("a", "c")}, False),
        (CHAIN, RING, {("a", "b")}, False),
        (CHAIN, renamed(CHAIN, "x"), {("a", "b")}, False),
        (CHAIN.replace("bridge: a", "bridge: b"), CHAIN, {("a", "b")}, True),
        (STUB, CHAIN, {("a", "b"), ("a", "d")}, True),
        (STUB, RING, {("a", "b"), ("a", "d")}, False),
    ],
)
def test_a_plan_warns_if_only_failed_links_would_join_endpoints(
    old: str, new: str, failed: set[tuple[str, str]], is_cut: bool
) -> None:
    found = redundancy.detour_warnings(replace(stored(old), failed=frozenset(failed)), stored(new))
    assert [warning.message.endswith("held down: web") for warning in found] == [True] * is_cut


def test_only_a_change_of_the_paths_is_analysed_and_too_much_work_is_admitted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(redundancy, "MAX_STEPS", 0)
    assert warnings(CHAIN, RING) == warnings(RING, renamed(RING, "x")) == []
    (message,) = warnings(RING, CHAIN)
    assert "is too large" in message


def test_a_stored_error_does_not_prevent_the_plan_that_corrects_it() -> None:
    valid = stored(ONE_UPLINK).topology
    networks = {name: network for name, network in valid.networks.items() if name != "web"}
    broken = stored(SITE).topology.model_copy(update={"networks": networks})
    (warning,) = redundancy.redundancy_warnings(broken, valid)
    assert warning.code == "redundancy-unknown" and "has errors" in warning.message
