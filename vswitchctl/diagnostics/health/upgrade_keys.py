"""Report the traffic that a topology has only because an earlier release allowed it by default."""

from collections.abc import Iterator

from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import Health
from vswitchctl.topology.changed_defaults import names_by_default
from vswitchctl.topology.similar_names import list_some


def find_exposures(snapshot: HealthSnapshot) -> Iterator[Fault]:
    for stored in snapshot.topologies:
        yield from list_exposures(stored)


def list_exposures(stored: Stored) -> Iterator[Fault]:
    topology = stored.topology.name
    for name, default, names in names_by_default(stored.upgrade_keys):
        if not default.exposure:
            continue
        exposure = default.exposure.format(names=list_some(names))
        yield Fault(
            area="paths",
            check=name.replace("-", " "),
            topology=topology,
            severity=Health.DOWN,
            reason=f"topology {topology} keeps a default of an earlier release, so {exposure}",
            remedy="when all hosts are upgraded, apply the topology's file again. "
            f"Where you need this traffic, first write '{default.key}'",
        )
