"""Check that this host still has the address at which its cluster knows it."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.doctor import FindingView


def findings(facts: HostFacts) -> Iterator[FindingView]:
    if facts.database.lost_address:
        yield FindingView(
            area="daemon",
            check="cluster address",
            level="error",
            found=(
                f"this host does not have the address {facts.database.lost_address}, at which the other "
                "hosts of its cluster expect it"
            ),
            remedy=(
                "add the address to the host again. If the host has a new address, run on that host: "
                "vswitchctl cluster set-address ADDRESS"
            ),
        )
