"""Check that this host still has the address at which its cluster knows it."""

from collections.abc import Iterator

from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.health import Health


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    if facts.database.lost_address:
        yield Fault(
            area="daemon",
            check="cluster address",
            severity=Health.DOWN,
            reason=(
                f"this host does not have the address {facts.database.lost_address}, at which the other "
                "hosts of its cluster expect it"
            ),
            remedy=(
                "add the address to the host again. If the host has a new address, run on that host: "
                "vswitchctl cluster set-address ADDRESS"
            ),
        )
