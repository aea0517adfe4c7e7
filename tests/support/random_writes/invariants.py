"""What must be true of the stored topologies, and of the older versions that lagging hosts still run."""

from collections import defaultdict
from collections.abc import Iterable, Mapping

from tests.support.random_writes.requests import HOSTS
from vswitchctl.model.state.intent import Stored
from vswitchctl.topology.validate import validate


def check_stored(intent: Mapping[str, Stored]) -> None:
    """Check that each topology is valid, and that no two objects can meet with the same number."""
    zone_users = {}
    for name, stored in intent.items():
        topology = stored.topology
        assert [finding for finding in validate(topology) if finding.severity == "error"] == []
        assert sorted(set(stored.meters.values())) == sorted(stored.meters[end] for end in topology.limited())
        bridges = dict(link.ends for link in topology.links)
        assert stored.zones.keys() == {end for end, nic in topology.endpoints().items() if nic.acls}
        for end, zone in stored.zones.items():
            is_movable = topology.nodes[end.partition(":")[0]].movable
            for host in HOSTS if is_movable else [topology.nodes[bridges[end]].host]:
                assert zone_users.setdefault((host, zone), (name, end)) == (name, end), (host, zone)


def check_untouched(before: Stored | None, after: Stored) -> None:
    """Check that an endpoint which a change does not affect keeps its zone and its meter."""
    for link in set(before.topology.links) & set(after.topology.links) if before else ():
        end = link.ends[0]
        node = end.partition(":")[0]
        if before.topology.nodes[node] == after.topology.nodes[node]:
            assert (before.zones.get(end), before.meters.get(end)) == (
                after.zones.get(end),
                after.meters.get(end),
            )


def check_running(versions: Iterable[Stored]) -> None:
    """Check that a VNI or a tag means the same network of the same tenant on all hosts."""
    owners = defaultdict(set)
    for stored in versions:
        name = stored.topology.name
        for network, spec in stored.topology.networks.items():
            owners["VNI", stored.vnis[network]].add((name, network, spec.tenant))
            owners[f"tag of {name}", stored.tags[network]].add((name, network, spec.tenant))
    assert {number: users for number, users in owners.items() if len(users) > 1} == {}


def content(stored: Stored | None) -> object:
    """Return what must be equal in a plan, in the reply to its write, and in each replica."""
    if stored is None:
        return None
    topology = stored.topology
    return (
        topology,
        list(topology.nodes),
        stored.tags,
        stored.vnis,
        stored.zones,
        stored.meters,
        stored.places,
    )
