"""This release reads kinds that it does not know, because a later release may add some."""

from collections import Counter
from types import SimpleNamespace

from tests.support.api.served_api import Served
from vswitchctl.api.routes import events, health
from vswitchctl.diagnostics.doctor.site_status import site_status
from vswitchctl.diagnostics.health.part_counts import count_parts
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.health import HealthView


def test_status_reports_and_counts_an_unknown_kind():
    part = HealthView.model_validate_json('{"kind": "cable", "name": "c1", "health": "down", "cause": "c1"}')
    finding = FindingView.model_validate_json(
        '{"area": "rack", "check": "fan", "level": "error", "found": "?"}'
    )
    assert [problem.kind for problem in site_status([part], [], [], [finding]).problems] == [
        "cable",
        "doctor",
    ]
    assert [(count.kind, count.faulty) for count in count_parts([part], Counter())] == [("cable", 1)]


def test_only_another_host_may_ask_for_an_unknown_kind(api: Served, monkeypatch):
    paths = "/health?kind=cable", "/events:latest?kind=cable.bent"
    assert [api.http.get(path).status_code for path in paths] == [422, 400]
    for routes in (events, health):
        monkeypatch.setattr(routes, "caller_of", lambda _: SimpleNamespace(host="hv2"))
    assert [api.http.get(path).json() for path in paths] == [[], []]
