"""Warn in a plan that ACLs are not enforced, or that their enforcement begins."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.features.audit.audited import audited_interfaces
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.planning.feature_hooks import PlanHooks
from vswitchctl.topology.similar_names import list_some


def _audited_names(topology: Topology) -> set[str]:
    """Return the interfaces and port groups for which the file declares audit mode."""
    return set(audited_interfaces(topology)) | {
        f"port group {network_name}/{name}"
        for network_name, network in topology.networks.items()
        for name, group in network.portgroups.items()
        if group.audit
    }


def _warn_about_audit_mode(topology: Topology, stored: Stored | None) -> Iterator[str]:
    audited = _audited_names(topology)
    if audited:
        yield f"the ACLs of {list_some(sorted(audited))} are in audit mode, and do not block any traffic"
    if stored is not None and (ended := _audited_names(stored.declared) - audited):
        yield (
            f"audit mode ends for {list_some(sorted(ended))}. The record is deleted, and open connections "
            "that the ACLs deny are blocked"
        )


HOOKS = PlanHooks(change_warnings=_warn_about_audit_mode)
