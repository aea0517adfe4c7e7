"""A plan lists its changes in the same order in every run."""

from types import SimpleNamespace

from vswitchctl.diagnostics.inventory.views import meter_changes
from vswitchctl.reconcile.diff import diff


def test_meters_are_listed_by_action_and_number():
    old, new = bytes([0, 1]), bytes([0, 2])
    delta = diff({6: new, 5: new, 4: new, 3: new}, {4: old, 3: old, 2: old, 1: old})
    changes = meter_changes("br", delta, {}, SimpleNamespace(sources={}))
    assert [change.name for change in changes] == ["br:5", "br:6", "br:3", "br:4", "br:1", "br:2"]
