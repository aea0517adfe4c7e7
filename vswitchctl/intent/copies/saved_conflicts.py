"""Leave out the restored topologies that cannot run beside the others.

The saved copy of a topology is older than the rest of the file while a change awaits confirmation (see
`saved_rows.py`). If that change has released a device or a number, another topology may have taken it since.
"""

import logging
from collections.abc import Iterable
from typing import NamedTuple

from vswitchctl.intent.replica import Replica
from vswitchctl.intent.topologies.allocation import EVERYWHERE, ResourceClaim, claims, underlay_claims
from vswitchctl.intent.topologies.tables import CONFIRMATION, TOPOLOGY
from vswitchctl.model.state.intent import Stored

LOG = logging.getLogger(__name__)


class _Resources(NamedTuple):
    """The resources of a topology on one host. Topologies may share an underlay device with each other."""

    exclusive: set[str]
    underlay: set[str]

    @classmethod
    def of(cls, stored: Stored, host: str) -> _Resources:
        def on_host(all_claims: Iterable[ResourceClaim]) -> set[str]:
            places = "", host, EVERYWHERE  # A topology without a home runs on any host.
            return {resource for place, resource, _ in all_claims if (place or stored.home) in places}

        topology = stored.topology
        return cls(
            exclusive=on_host(claims(topology, stored.zones, stored.vnis)),
            underlay=on_host(underlay_claims(topology)),
        )

    def conflicts(self, other: _Resources) -> set[str]:
        used_by_other = other.exclusive | other.underlay
        return (self.exclusive & used_by_other) | (self.underlay & other.exclusive)


def drop_conflicting_topologies(replica: Replica, host: str) -> None:
    """Delete each unconfirmed topology from a restored replica if another topology uses one of its resources.

    The caller must hold the connection's lock.
    """
    unconfirmed = {row.topology for row in replica.tables[CONFIRMATION].rows.values()}
    rows = replica.tables[TOPOLOGY.name].rows
    uuids = {row.name: uuid for uuid, row in rows.items()}
    if not unconfirmed:
        return
    resources = {}
    for name in uuids:
        stored = replica.stored(name)
        if stored:
            resources[name] = _Resources.of(stored, host)
    for name in sorted(unconfirmed & resources.keys()):
        own = resources[name]
        taken = set[str]()
        for other in resources.values():
            if other is not own:
                taken |= own.conflicts(other)
        if taken:
            LOG.warning(
                "topology '%s' is not restored, because its unconfirmed change has released these resources "
                "and another topology now uses them: %s. The topology returns when the intent database "
                "replies",
                name,
                ", ".join(sorted(taken)),
                extra={"topology": name},
            )
            del rows[uuids[name]]
