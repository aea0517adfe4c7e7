"""Read and write the sFlow row of a bridge. A row without an ownership mark is never changed."""

from collections.abc import Callable
from typing import Any, Final

from vswitchctl.drivers.ovsdb.port_qos import optional_value, row_owner
from vswitchctl.drivers.ovsdb.transaction import Command, DatabaseApi
from vswitchctl.errors import Conflict
from vswitchctl.model.state.resources import OWNER_KEY, OvsBridgeSpec
from vswitchctl.model.state.sflow import SflowSpec, SourceAddresses

SOURCES_KEY: Final = "vswitchctl-sources"
"""The key in `external_ids` that records the host's source address for each collector."""


def has_foreign_sflow(bridge: Any) -> bool:
    """Check whether another program has configured sFlow on a bridge."""
    return any(row_owner(row) is None for row in bridge.sflow)


def foreign_sflow_error(bridge: str) -> Conflict:
    """Return the error for a bridge that needs sFlow, but already has another program's sFlow row."""
    return Conflict(
        f"cannot configure sFlow on bridge '{bridge}', because the bridge has sFlow settings that vswitchctl "
        "did not create",
        f"remove 'sflow' from the topology file, or run: ovs-vsctl clear Bridge {bridge} sflow",
    )


def parse_sflow(bridge: Any) -> SflowSpec | None:
    """Return the sFlow settings of a bridge, or None if the bridge has no managed sFlow row."""
    row = optional_value(bridge.sflow)
    if row is None or row_owner(row) is None:
        return None
    numbers = map(optional_value, (row.sampling, row.polling, row.header))
    return SflowSpec(tuple(sorted(row.targets)), *numbers)


def write_sflow(insert_row: Callable[..., Any], bridge: Any, spec: OvsBridgeSpec) -> None:
    """Create, replace or remove the sFlow row of a bridge. Raise Conflict if a foreign row prevents that.

    The database deletes the old row as soon as no bridge refers to it.
    """
    if parse_sflow(bridge) == spec.sflow:
        return
    if has_foreign_sflow(bridge):
        raise foreign_sflow_error(bridge.name)
    bridge.verify("sflow")
    if spec.sflow is None:
        bridge.sflow = []
        return
    columns = {**spec.sflow._asdict(), "targets": list(spec.sflow.targets)}
    bridge.sflow = [insert_row("sFlow", external_ids={OWNER_KEY: spec.owner.text}, **columns)]


class SetSflowSourcesCommand(Command):
    """Writes the host's source addresses into the managed sFlow rows.

    ovs-vswitchd opens its sockets to the collectors only when it is reconfigured. It then retries a collector
    that had no route, and reopens all sockets if `agent` has changed (dpif_sflow_set_options in
    ofproto/ofproto-dpif-sflow.c).
    """

    def __init__(self, api: DatabaseApi, sources: SourceAddresses) -> None:
        super().__init__(api)
        self._sources = sources

    def run_idl(self, txn: Any) -> None:
        for row in self.api.tables["sFlow"].rows.values():
            if row_owner(row) is None or not self._sources.keys() >= set(row.targets):
                continue
            sources = [self._sources[target] for target in sorted(row.targets)]
            known_sources = [source for source in sources if source]
            agent = known_sources[:1]  # An optional column is a list of at most one value.
            external_ids = {**row.external_ids, SOURCES_KEY: ",".join(sources)}
            if (row.agent, row.external_ids) != (agent, external_ids):
                row.verify("external_ids")
                self.set_columns(row, agent=agent, external_ids=external_ids)
