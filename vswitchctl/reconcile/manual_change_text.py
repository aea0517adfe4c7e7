"""Say how a device that a user has changed differs from the file."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.resources import NamespaceSpec, OvsBridgeSpec, OvsPortSpec, VethEnd, VethSpec
from vswitchctl.reconcile.device_diff import difference


def without_side_effects(changes: Sequence[Change]) -> Iterator[Change]:
    """Leave out the ports that differ only because their numbers are read only beside our controller."""
    bridges = {change.name for change in changes if _has_lost_controller(change)}
    for change in changes:
        is_unread = change.kind is Kind.PORT and change.key.bridge in bridges
        desired: Any = change.desired
        if not (is_unread and desired is not None and change.observed == replace(desired, number=0)):
            yield change


def _has_lost_controller(change: Change) -> bool:
    return isinstance(change.observed, OvsBridgeSpec) and not change.observed.controller


def describe_manual_change(change: Change) -> str:
    """Describe the change from its repair. A value is written as 'the file's -> the present one'."""
    desired = change.desired
    observed = change.observed
    name = change.key.name if change.kind is Kind.PORT else change.name
    subject = f"{change.kind} {name}"
    if isinstance(desired, VethSpec):
        subject = f"the veth pair between {_name_end(desired.a)} and {_name_end(desired.b)}"
    if change.action is Action.ADD:
        return f"{subject} is missing"
    if type(observed) is not type(desired) or observed == desired:
        return f"{subject}: {change.reason.removeprefix('damaged: ')}"
    if isinstance(desired, VethSpec):
        ends = (desired.a, observed.a), (desired.b, observed.b)
        return "; ".join(f"device {_name_end(old)}: {_compare(old, new)}" for old, new in ends if old != new)
    return f"{subject}: {_compare(desired, observed)}"


def _name_end(end: VethEnd) -> str:
    return f"{end.namespace}:{end.name}" if end.namespace else end.name


def _compare(desired: Any, observed: Any) -> str:
    """Put the fields into words whose observed value would mislead, and let `difference` name the rest."""
    details = []
    # The daemon observes only the addresses and routes that it has added.
    if isinstance(observed, VethEnd):
        details += [f"address {text} is gone" for text in sorted(desired.addresses - observed.addresses)]
        observed = replace(observed, addresses=observed.addresses | desired.addresses)
    if isinstance(observed, NamespaceSpec):
        details += sorted(f"the route to {route.to} is gone" for route in desired.routes - observed.routes)
        observed = replace(observed, routes=observed.routes | desired.routes)
    if isinstance(observed, OvsBridgeSpec | OvsPortSpec):
        details += observed.drift.split(", ")
        observed = replace(observed, drift="")
    if isinstance(observed, OvsPortSpec) and not observed.number:  # It is read only beside our controller.
        observed = replace(observed, number=desired.number)
    if isinstance(observed, OvsBridgeSpec):
        # Without a controller, the file's own datapath ID is observed as drift.
        details = [text for text in details if text != f"other_config:datapath-id={desired.dpid:016x}"]
        target = observed.listens or observed.controller
        if target != desired.controller:
            details.append(f"the controller is {target or 'deleted'}")
            observed = replace(observed, controller=desired.controller, listens="", dpid=desired.dpid)
    details.append(difference(desired, observed))
    return ", ".join(filter(None, details)) or "its number is no longer fixed"
