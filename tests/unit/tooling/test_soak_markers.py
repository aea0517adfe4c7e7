"""A long repetition is left out of its unit, unless the run has the option --soak."""

from types import SimpleNamespace

import pytest

from tests.support.units import units_of


@pytest.mark.parametrize(
    ("marker", "has_option", "datapaths"),
    [
        ("soak", False, []),
        ("soak", True, ["userspace", "kernel"]),
        ("soak_on_kernel", False, ["userspace"]),
        ("soak_on_kernel", True, ["userspace", "kernel"]),
    ],
)
def test_the_option_adds_the_marked_runs(request, monkeypatch, marker, has_option, datapaths):
    monkeypatch.setattr(request.config.option, "soak", has_option)
    markers = [pytest.mark.full, pytest.mark.both_datapaths, getattr(pytest.mark, marker)]
    item = SimpleNamespace(nodeid="tests/system/a.py::a", config=request.config, iter_markers=lambda: markers)
    assert [unit.datapath for unit in units_of(item)] == datapaths
