"""Read and clear the audit record of an interface on all hosts.

Each host keeps the traffic that it has seen, also after the VM has migrated to another host.
"""

from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Final
from urllib.parse import quote

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import Conflict, Forbidden, RetryableError, Unreachable, VswitchctlError
from vswitchctl.features.acl.audit.recorder import Recorder
from vswitchctl.features.acl.audit.suggestions import suggest_rules
from vswitchctl.intent.full_replica import Database
from vswitchctl.intent.reports.migration_grants import GRANT_HEADER, GrantedRequest
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.audit import AclAuditView, AuditEntryView, AuditRecordView, ClearedAuditView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.resolved.lookup import find_endpoint

ROUTE: Final = "/api/v1/acl-audits"


class AuditService:
    """The audit records of the cluster. Any thread may use the service."""

    def __init__(
        self,
        store: Database,
        local_store: Database,
        loop: LoopHandle,
        appctl: Unixctl,
        peers: Peers,
        state_dir: Path,
    ) -> None:
        self.recorder = Recorder(local_store, loop, appctl, state_dir)
        self._store = store
        self._local_store = local_store
        self._peers = peers

    def read(self, endpoint: str, *, wide: bool) -> AclAuditView:
        """Return the sum of the hosts' records, with the suggested rules."""
        stored, end = self._find_audited(endpoint)
        records, missing_hosts = self._read_hosts(stored, end)
        for host in sorted(stored.hosts - records.keys()):
            missing_hosts.setdefault(host, "the host is not registered in the cluster")
        total = AuditRecordView(
            topology=stored.topology.name,
            interface=end,
            entries=_sum_entries(entry for record in records.values() for entry in record.entries),
            full=any(record.full for record in records.values()),
        )
        return suggest_rules(stored.topology, total, missing_hosts, wide=wide)

    def clear(self, endpoint: str) -> ClearedAuditView:
        """Clear the record on every host that replies, and raise Unreachable if a host keeps its record."""
        stored, end = self._find_audited(endpoint)
        name = stored.topology.name
        deleted = 0
        records, failures = self._read_hosts(stored, end)
        # This host comes last, so that it deletes nothing if it is not allowed to clear the other hosts.
        for host in sorted(records, key=lambda host: host == self._peers.host):
            try:
                if records[host].entries:
                    deleted += self._clear_host(host, f"{name}/{end}").entries
            except RetryableError as error:
                failures[host] = error.message
        if failures:
            reasons = "; ".join(f"host '{host}': {reason}" for host, reason in sorted(failures.items()))
            raise Unreachable(
                f"cannot clear the audit record of {end} on every host ({reasons})",
                "repeat the command when these hosts work again",
            )
        return ClearedAuditView(topology=name, interface=end, entries=deleted)

    def clear_here(self, full_name: str) -> ClearedAuditView:
        """Clear this host's record of 'TOPOLOGY/NODE:INTERFACE'."""
        topology, _, end = full_name.partition("/")
        return ClearedAuditView(topology=topology, interface=end, entries=self.recorder.clear(topology, end))

    def _find_audited(self, endpoint: str) -> tuple[Stored, str]:
        stored, end = find_endpoint(self._store.read(), endpoint)
        if not stored.topology.endpoints()[end].audit:
            raise Conflict(
                f"interface '{end}' has no audit record, because it is not in audit mode",
                "set 'audit: true' on the interface or on its port group, and apply the file",
            )
        return stored, end

    def _read_hosts(self, stored: Stored, end: str) -> tuple[dict[str, AuditRecordView], dict[str, str]]:
        """Return the records of the topology's registered hosts, and the reason for each missing record."""
        name = stored.topology.name
        own_host = self._peers.host
        request = PeerRequest(f"{ROUTE}:local", (("topology", name), ("interface", end)))
        replies = self._peers.ask_all(request, (stored.hosts - {own_host}) & self._peers.registered().keys())
        records = {}
        missing = {}
        for host in (own_host, *replies):
            try:
                if host == own_host:
                    records[host] = self.recorder.read(name, end)
                else:
                    records[host] = AuditRecordView.model_validate_json(
                        b"".join(replies[host].result().lines())
                    )
            except VswitchctlError as error:
                missing[host] = error.message
        return records, missing

    def _clear_host(self, host: str, full_name: str) -> ClearedAuditView:
        own_host = self._peers.host
        path = f"{ROUTE}/{full_name}"
        if host == own_host:
            return self.clear_here(full_name)
        try:
            with self._local_store.grant(GrantedRequest(own_host, host, "DELETE", path)) as secret:
                reply = self._peers.ask(host, PeerRequest(quote(path), (), "DELETE", {GRANT_HEADER: secret}))
        except Forbidden as error:
            raise Forbidden(
                f"host '{own_host}' is not allowed to clear the audit record on host '{host}'",
                "run the command on a member of the database cluster",
            ) from error
        return ClearedAuditView.model_validate_json(b"".join(reply.lines()))


def _sum_entries(entries: Iterable[AuditEntryView]) -> tuple[AuditEntryView, ...]:
    counts = Counter[AuditEntryView]()
    for entry in entries:
        counts[entry.model_copy(update={"count": 0})] += entry.count
    ordered = sorted(counts, key=lambda entry: (entry.direction, entry.protocol, entry.port or 0, entry.peer))
    return tuple(entry.model_copy(update={"count": counts[entry]}) for entry in ordered)
