"""Which conntrack zones must be flushed, if the daemon sees only the final state of the topologies."""

from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from tests.support.samples.changed_shop import SHOP
from tests.support.samples.named_vms import edited_text, member
from tests.support.samples.shared_zone import two_hosts
from tests.support.simulation.compiled import allocated, compiled_with_ports
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Facts, Owner
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.reconcile.holder_file import HolderFile
from vswitchctl.reconcile.reused_zones import Zones
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.number_holders import HostZones

RED, BLUE = ((1, cookie(Owner("lan", f"interfaces/{name}:eth0"))) for name in ("red1", "blue1"))


def follow(zones: Zones, stored: Stored, host: str = "hv1", frozen: tuple[str, ...] = ()) -> None:
    zones.follow(HostZones({stored.topology.name: stored}, host), frozen)


def restarted(directory: Path, stored: Stored) -> Zones:
    """Return the zones of a daemon that starts on hv1 and finds the flows of the first tenant."""
    zones = Zones(HolderFile(directory, "zones"))
    follow(zones, stored)
    zones.learn_users("br1", compiled_with_ports(two_hosts(), Facts(host="hv1")).flows["br1"].whole)
    return zones


def test_a_second_restart_before_the_flush_does_not_forget_the_former_holder(tmp_path: Path) -> None:
    assert not restarted(tmp_path, two_hosts()).not_flushed([RED])
    for _ in range(2):
        zones = restarted(tmp_path, two_hosts("green"))
        assert zones.not_flushed([RED]) and zones.to_block == {"lan"}
    zones.flushed([RED])
    assert not restarted(tmp_path, two_hosts("green")).not_flushed([RED])


@pytest.mark.parametrize("content", ["", "[[1]]", "7"])
def test_a_damaged_file_ends_no_connections(tmp_path: Path, content: str) -> None:
    (tmp_path / "zones.json").write_text(content)
    assert not restarted(tmp_path, two_hosts()).not_flushed([RED])


def test_an_interface_that_gets_its_former_zone_back_waits_for_a_flush(tmp_path: Path) -> None:
    zones = restarted(tmp_path, two_hosts())
    second = (5, RED[1])
    follow(zones, replace(two_hosts(), zones={"red1:eth0": 5}))
    assert zones.not_flushed([second])
    zones.flushed([second])
    follow(zones, two_hosts())
    assert zones.not_flushed([RED, second]) == {RED, second}


def test_a_topology_that_does_not_compile_keeps_its_zones_until_it_compiles(tmp_path: Path) -> None:
    zones = restarted(tmp_path, two_hosts())
    follow(zones, two_hosts("green"), frozen=("lan",))
    assert not zones.not_flushed([RED]) and zones.holders[1].tenant == "red"
    follow(zones, two_hosts("green"))
    assert zones.not_flushed([RED])


def test_a_vm_does_not_inherit_from_another_vm_with_the_same_name_and_mac_address() -> None:
    stored = Stored(
        load_text(edited_text(("{app: {}}", "{default: {acls: db}}"), ("web/app", "web/default"))).require(),
        1,
        {},
    )
    first = member(1, "web1")
    use = first.zone, cookie(Owner("shop", f"interfaces/web1:{first.mac}"))
    zones = Zones()
    follow(zones, with_joined_nics(stored, (first,)))
    zones.flushed([use])
    follow(zones, with_joined_nics(stored, (first, member(2, "web2"))))
    assert not zones.not_flushed([use])
    follow(zones, with_joined_nics(stored, (first._replace(domain=member(3, "web1").domain),)))
    assert zones.not_flushed([use])


def test_only_one_of_two_claims_gets_a_zone() -> None:
    zones = Zones()
    follow(zones, two_hosts(bridge="br2"), "hv2")
    (winner,) = zones.grantable([RED, BLUE])
    zones.flushed([winner])
    (loser,) = zones.not_flushed([RED, BLUE])
    assert zones.is_contested(loser) and not zones.grantable([RED, BLUE])


@pytest.mark.parametrize(
    ("old", "new", "is_kept"),
    [("edge", "edge", True), ("tenant: shop", "tenant: blue", False), ("lan", "other", False)],
)
def test_a_renamed_router_keeps_its_zone_only_with_its_tenant_and_a_network(
    old: str, new: str, is_kept: bool
) -> None:
    text = SHOP.replace("edge", "border").replace(old, new).replace("{shop: {}}", "[shop, blue]")
    zones = Zones()
    follow(zones, allocated(load_text(SHOP).require(), zones={"routers/edge": 7}, home="hv1"))
    zones.flushed([(7, cookie(Owner("shop", "routers/edge")))])
    follow(zones, allocated(load_text(text).require(), zones={"routers/border": 7}, home="hv1"))
    assert bool(zones.not_flushed([(7, cookie(Owner("shop", "routers/border")))])) != is_kept


def test_reviewing_only_the_changed_zones_equals_reviewing_all() -> None:
    random = Random(1)
    some = Zones()
    every = Zones()
    for _ in range(60):
        numbers = dict(zip(two_hosts().zones, random.choices((1, 1, 2), k=9), strict=False))
        stored = replace(two_hosts(random.choice(["red", "red", "green"])), zones=numbers)
        frozen = random.choice([(), (), (), ("lan",)])
        use = random.choice([1, 2]), random.choice([RED, BLUE])[1]
        every._declared = None
        for zones in (some, every):
            follow(zones, stored, frozen=frozen)
        assert (some.holders, some._users, some.to_block) == (every.holders, every._users, every.to_block)
        for zones in (some, every):
            zones.flushed(zones.grantable([use]))
