"""A number is looked up within its scope, and a holder is told from a successor of the same name."""

import pytest

from tests.support.samples.shared_zone import two_hosts
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.model.state.holders import Holder, InstalledHolders
from vswitchctl.model.state.resources import OvsBridgeSpec, Owner
from vswitchctl.topology.queries.number_holders import HostZones

RED, BLUE = (Owner("lan", f"interfaces/{name}:eth0") for name in ("red1", "blue1"))


@pytest.mark.parametrize("host", ["hv1", "hv2"])
def test_a_trace_names_the_holder_of_a_zone_on_the_host_of_each_bridge(host: str) -> None:
    bridges = {name: OvsBridgeSpec(Owner("lan", f"nodes/{name}"), "netdev") for name in ("br1", "br2")}
    names = HostNames({"lan": two_hosts()}, bridges, {}, {}, host)
    assert (names.guarded("br1", 1), names.guarded("br2", 1)) == ((RED, 0), (BLUE, 0))


def test_an_endpoint_on_the_host_displaces_one_that_could_migrate_to_it() -> None:
    zones = HostZones({"lan": two_hosts(movable=True)}, "hv2")
    assert {claim.owner for claim in zones.claims(1)} == {RED, BLUE}
    assert zones.holder(1).owner == BLUE


def test_a_zone_with_two_claims_belongs_to_the_one_for_which_it_was_flushed() -> None:
    zones = HostZones({"lan": two_hosts(bridge="br2")}, "hv2")
    assert zones.holder(1) is None
    for claim in zones.claims(1):
        assert zones.holder(1, InstalledHolders({1: claim})) == claim


@pytest.mark.parametrize(
    ("subnets", "continues"),
    [
        ((("10.1.0.0/24", "red/web"), ("10.2.0.0/24", "blue/db")), True),
        ((("10.1.0.0/16", "red/web"),), True),
        ((), True),
        ((("10.1.0.0/24", "blue/web"),), False),
        ((("10.1.0.128/25", "red/db"),), False),
    ],
)
def test_a_router_keeps_its_connections_unless_inside_addresses_change_hands(
    subnets: tuple[tuple[str, str], ...], continues: bool
) -> None:
    former = Holder(Owner("lan", "routers/edge"), "red", subnets=(("10.1.0.0/24", "red/web"),))
    assert former._replace(subnets=subnets).continues(former) == continues
