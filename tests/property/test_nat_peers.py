"""A plan shares its comparisons among senders that NAT makes alike, and finds the same as without that."""

import copy
from random import Random

import pytest

from scripts.bench.helpers.seeded_site import NEXT_HOP, Document, Shape, build_site
from tests.support.differential.generator import is_valid, load
from vswitchctl.changes.traffic import difference
from vswitchctl.changes.traffic.difference import Comparison
from vswitchctl.model.document.topology import Topology
from vswitchctl.reachability.work import Work

NO_TOPOLOGY = Topology(name="none")
SHAPE = Shape.of(0)._replace(
    has_unlike_tenants=False,
    tenants=3,
    endpoints=4,
    acls=1,
    bridges=6,
    wiring="tree",
    has_dhcp=True,
    has_assertions=False,
)


def list_edits(number: int) -> list[dict[str, object]]:
    """Return ways to set a tenant apart, each as the values for some paths. None removes a key."""
    name = f"t{number}"
    router = f"routers {name}"
    next_name = f"t{number % 3 + 1}"
    next_router = f"routers {next_name}"
    interface = f"nodes {name}-1 interfaces eth0"
    default_route = {"to": "0.0.0.0/0", "via": NEXT_HOP}
    both_routes = [default_route, {"to": "::/0", "via": "2001:db8::1"}]
    allow_in = {"direction": "in", "action": "allow"}
    allow_out = {"direction": "out", "action": "allow"}
    deny_in = allow_in | {"action": "deny"}
    deny_out = allow_out | {"action": "deny"}
    acls = [
        [allow_in, allow_out | {"protocol": "udp"}],
        [allow_in, allow_out | {"to": {"dns": "example.org"}}],
        [allow_in, deny_out | {"to": "198.18.2.2"}, allow_out],
        [deny_in | {"from": "198.18.1.2"}, allow_in, allow_out],
        [deny_in | {"from": "198.18.2.0/24"}, allow_in, allow_out],
        [deny_in | {"stateful": False}, allow_out],
    ]
    with_ipv6 = {
        "networks wan subnets": ["198.18.0.0/16", "2001:db8::/64"],
        "networks wan gateway": ["198.18.0.2", "2001:db8::2"],
        f"{router} routes": both_routes,
        f"{next_router} routes": both_routes,
    }
    without_pools = {
        f"{router} nat": None,
        f"{router} forwards": None,
        f"{next_router} nat": None,
        f"{next_router} forwards": None,
    }
    join_next_tenant = {
        f"networks joined{number}": {
            "tenant": next_name,
            "subnets": f"10.{number}.1.0/24",
            "gateway": f"10.{number}.1.1",
        },
        f"{router} networks": [name, f"joined{number}"],
        f"{router} connects": [next_name],
        f"acls {next_name}-a1": [deny_in | {"from": f"10.{number}.0.10"}, allow_in, allow_out],
    }
    lan = {"kind": "uplink", "interface": f"lan{number}", "network": name, "bridge": "s1"}
    to_lan = {"to": f"172.16.{number}.0/24", "via": f"10.{number}.0.254"}
    return [
        *({f"acls {name}-a1": rules} for rules in acls),
        with_ipv6,
        join_next_tenant,
        {f"{router} floating": None},
        without_pools | {f"{router} floating": {f"198.18.2.{number}": f"{name}-2"}},
        {f"{router} floating": {f"198.18.2.{number}": f"{name}-2"}},
        {f"{router} floating": {f"198.18.2.{number}": f"{name}/vm"}, f"networks {name} libvirt": True},
        {f"{router} nat": f"198.18.3.{10 * number}-198.18.3.{10 * number + 2}"},
        {f"{router} floating": {f"203.0.113.{number}": f"{name}-3"}},
        {f"{router} routes": [default_route, to_lan | {"via": f"10.{number}.0.10"}]},
        {f"{router} routes": [default_route, to_lan], f"nodes lan{number}": lan},
        {f"nodes lan{number}": lan},
        {router: {"tenant": name, "networks": [name], "through_host": True, "bridge": "s1"}},
        {f"networks {name} libvirt": True},
        {f"nodes {name}-4 routes": [{"to": "198.18.1.2/32", "via": f"10.{number}.0.11"}]},
        {f"nodes {name}-1 bridge": None},
        {f"{interface} port_security": False},
        {f"{interface} acls": None},
        {f"{interface} subnets": [f"10.9.{number}.0/24"]},
        {f"{interface} ip": [f"10.{number}.0.10/24", f"10.{number}.0.99/24"]},
    ]


def edit(site: Document, values: dict[str, object]) -> Document:
    edited = copy.deepcopy(site)
    for path, value in values.items():
        *parents, key = path.split()
        section = edited
        for parent in parents:
            section = section[parent]
        section[key] = value
        if value is None:
            del section[key]
    return edited


def compare(old: Topology, new: Topology) -> tuple[list[tuple], int]:
    """Return the differences in their order, and the steps that they have taken."""
    work = Work(10**9)
    differences = []
    for found in Comparison(old, new, work).list_differences():
        sides = [(side.group.stations[0].name, side.hidden) for side in (found.sender, found.receiver)]
        differences.append(
            (found.gained, found.is_certain, sides, found.path, found.packets, found.is_implied)
        )
    return differences, work.steps


def assert_sharing_changes_nothing(old: Topology, new: Topology) -> None:
    shared, _ = compare(old, new)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(difference, "find_nat_peer", lambda group, numbers: None)
        complete, _ = compare(old, new)
    assert shared == complete


@pytest.mark.parametrize("index", range(len(list_edits(1))))
def test_a_tenant_that_differs_in_one_way_gets_its_own_result(index):
    site = build_site(SHAPE._replace(has_ipv6=True))
    edited = load(edit(site, list_edits(1)[index]))
    assert_sharing_changes_nothing(NO_TOPOLOGY, edited)


@pytest.mark.parametrize("seed", range(15))
def test_sharing_changes_nothing_between_two_random_versions(seed):
    random = Random(seed)
    edits = [*list_edits(1), *list_edits(2), *list_edits(3)]
    versions = []
    for first_port in (8000, 9000):
        site = build_site(SHAPE._replace(has_ipv6=seed % 2 == 0), first_port)
        for values in random.sample(edits, 3):
            edited = edit(site, values)
            if is_valid(edited):
                site = edited
        versions.append(load(site))
    assert_sharing_changes_nothing(*versions)


@pytest.mark.parametrize(
    "before, after",
    [
        (["10.9.N.0/24"], ["10.9.N.0/24"]),
        (["10.9.0.0/24"], ["10.9.0.0/24", "10.9.N.0/24"]),
        (["10.9.0.0/24", "10.9.N.0/24"], ["10.9.0.0/24"]),
        (["10.9.0.0/24"], ["10.9.0.0/24", "10.9.7.0/24"]),
        ([], ["10.9.N.0/24"]),
    ],
)
def test_each_tenant_keeps_the_subnets_of_its_own_senders(before, after):
    versions = []
    for first_port, subnets in ((8000, before), (9000, after)):
        site = build_site(SHAPE, first_port)
        for number in "123":
            own = [subnet.replace("N", number) for subnet in subnets]
            site = edit(site, {f"nodes t{number}-1 interfaces eth0 subnets": own})
        versions.append(load(site))
    assert_sharing_changes_nothing(*versions)


@pytest.mark.parametrize("endpoints", [4, 7], ids=["without subnets", "with subnets"])
def test_the_steps_grow_with_the_tenants_and_hardly_with_their_pairs(endpoints):
    shape = SHAPE._replace(has_ipv6=True, endpoints=endpoints)
    _, few = compare(NO_TOPOLOGY, load(build_site(shape)))
    _, many = compare(NO_TOPOLOGY, load(build_site(shape._replace(tenants=30))))
    assert many < 14 * few
