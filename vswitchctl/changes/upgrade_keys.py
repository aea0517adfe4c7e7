"""Decide which keys of an upgrade outlast a change, and say what the end of the others takes away."""

from collections.abc import Iterator

from vswitchctl.changes.requests import ChangeRequest, DocumentRequest
from vswitchctl.intent.topologies.prepared import Basis
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.upgrade_keys import UpgradeKeys
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.topology.changed_defaults import CHANGED_DEFAULTS, names_by_default
from vswitchctl.topology.similar_names import list_some
from vswitchctl.topology.upgrade_keys import present_keys, value_at


def find_lasting_keys(request: ChangeRequest, topology: Topology, basis: Basis) -> UpgradeKeys:
    """Return the keys that the user's file lacks, but that the changed topology gets nevertheless."""
    if not isinstance(request, DocumentRequest) or request.restored_keys is not None or request.is_edit:
        return ()
    return tuple(
        key
        for key in basis.stored.upgrade_keys
        if key.default in CHANGED_DEFAULTS
        and CHANGED_DEFAULTS[key.default].outlasts(basis.stored.topology, topology, key)
        and value_at(topology, key.path) == key.written
    )


def remaining_keys(
    request: ChangeRequest, topology: Topology, basis: Basis, lasting: UpgradeKeys
) -> UpgradeKeys:
    """Return the keys of the changed topology that still count as the upgrade's, and not as the user's."""
    keys = basis.stored.upgrade_keys
    if not isinstance(request, DocumentRequest):
        return present_keys(topology, keys)
    if request.restored_keys is not None:
        return present_keys(topology, request.restored_keys)
    if request.is_edit:
        return present_keys(topology, keys)
    # The user's file says nothing about the standalone nodes that it leaves out.
    listed = request.document.topology.nodes
    unlisted = {key.path for key in keys if key.path[0] == "nodes" and key.path[1] not in listed}
    staying = unlisted | {key.path for key in lasting}
    return present_keys(topology, tuple(key for key in keys if key.path in staying))


def loss_warnings(stored: Stored, topology: Topology) -> Iterator[WarningView]:
    """Yield the traffic that ends because the changed topology lacks keys of the upgrade."""
    lost = tuple(
        key
        for key in stored.upgrade_keys
        if value_at(topology, key.path) == key.written and value_at(topology, key.path[:-1]) is not None
    )
    for _, default, names in names_by_default(lost):
        if not default.loss:
            continue
        yield WarningView(
            code="default-changed",
            message=default.loss.format(names=list_some(names)),
            remedy=f"where you need that, write '{default.key}'",
        )
