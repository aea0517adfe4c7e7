"""After some devices of VMs were read again, examining only those gives the result of examining all."""

from collections.abc import Iterator
from dataclasses import replace
from random import Random
from typing import Any, cast

import pytest

from tests.support.samples.observed_nics import ovs
from vswitchctl.drivers.netlink.bridge_guard import PLUGGED
from vswitchctl.drivers.netlink.host_filters import HostFilters
from vswitchctl.drivers.netlink.namespace_cache import Contents
from vswitchctl.drivers.netlink.needed_filters import NeededFilter, needed_filters
from vswitchctl.drivers.netlink.parse import TAP, Link
from vswitchctl.drivers.netlink.reader import Assembler
from vswitchctl.model.state.host_protection import ForeignDevices
from vswitchctl.model.state.resources import ROOT, Owner
from vswitchctl.reconcile.device_diff import WiringPlanner, plan_wiring

BRIDGE = 2
DATAPATH = 3
OWNERS = [Owner("t", f"links/vm{number}") for number in range(4)]


def link(index: int, kind: str, **changes: Any) -> Link:
    plain = Link(
        index, f"dev{index}", up=True, mtu=1500, mac="", alias="", master=0, peer=0, kind=kind, group=0
    )
    return replace(plain, **changes)


def random_device(random: Random, number: int, position: int) -> Link:
    """Return the TAP device of a VM, which has the position 0, or one end of its veth pair."""
    index = 10 * (number + 1) + position
    changes = {
        "alias": random.choice([OWNERS[number].alias] * 5 + [""]),
        "master": random.choice([0, 0, 0, BRIDGE, DATAPATH]),
        "up": random.random() < 0.9,
    }
    if position == 0:
        return link(index, TAP, group=random.choice([0, PLUGGED]), **changes)
    return link(index, "veth", peer=index + (1 if position == 1 else -1), **changes)


def random_versions(seed: int) -> Iterator[Contents]:
    random = Random(seed)
    links = {BRIDGE: link(BRIDGE, "bridge"), DATAPATH: link(DATAPATH, "openvswitch")}
    root = Contents(root=True)
    for _ in range(250):
        for _ in range(random.randint(1, 2)):
            device = random_device(random, random.randrange(len(OWNERS)), random.randrange(3))
            links[device.index] = device
            if random.random() < 0.1:
                del links[device.index]
        if random.random() < 0.03:
            links[BRIDGE] = link(BRIDGE, "bridge", alias=random.choice(["", "vswitchctl:t/nodes/br"]))
            root = Contents(root=True)
        inner_ends = [one.index for one in links.values() if one.owner and one.index % 10 == 2 and one.up]
        by_name = {one.name: one for one in links.values()}
        root = replace(root, by_index=dict(links), links=by_name, unchecksummed=frozenset(inner_ends))
        yield root


@pytest.mark.parametrize("seed", range(2))
def test_the_devices_and_their_changes_equal_those_of_a_new_daemon(seed: int) -> None:
    assembler = Assembler()
    planner = WiringPlanner()
    switch = ovs()
    for step, root in enumerate(random_versions(seed)):
        observed = assembler.assemble({ROOT: root}, {})
        assert observed == Assembler().assemble({ROOT: root}, {})
        if step % 7 == 0:
            desired = observed.owned
        inputs = desired, switch.owned, observed, switch
        assert planner.plan(*inputs) == plan_wiring(*inputs)


def needs(root: Contents, foreign: ForeignDevices, links: list[Link] | None) -> dict[int, NeededFilter]:
    examined = root.by_index.values() if links is None else links
    needs = needed_filters(root, foreign, lambda _: False, lambda _: False, examined)
    return {need.link.index: need for need in needs}


@pytest.mark.parametrize("seed", range(2))
def test_every_device_that_needs_another_filter_is_examined(seed: int) -> None:
    random = Random(seed)
    filters = HostFilters(cast(Any, None))
    known: dict[int, NeededFilter] = {}
    foreign = ForeignDevices()
    for root in random_versions(seed):
        if random.random() < 0.3:
            foreign = replace(foreign, taps=foreign.taps ^ {f"dev{10 * random.randint(1, 4)}"})
        if random.random() < 0.05:
            foreign = replace(foreign, bridges=random.choice([{}, {f"dev{BRIDGE}": OWNERS[0]}]))
        links = filters._links_to_examine(root, foreign)
        filters._last_examined = root, foreign
        skipped = set() if links is None else root.by_index.keys() - {one.index for one in links}
        known = {index: need for index, need in known.items() if index in skipped} | needs(
            root, foreign, links
        )
        assert known == needs(root, foreign, None)
