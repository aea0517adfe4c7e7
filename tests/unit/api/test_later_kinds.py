"""This release reads kinds that it does not know, and sends only kinds that the previous release knows."""

from collections import Counter
from types import SimpleNamespace
from typing import get_args

from tests.support.api.served_api import Served
from vswitchctl.api.routes import events, health
from vswitchctl.diagnostics.doctor.hosts import OLDEST_PEER_RELEASE
from vswitchctl.diagnostics.doctor.site_status import site_status
from vswitchctl.diagnostics.health.part_counts import count_parts
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.views.doctor import Area, FindingView
from vswitchctl.model.views.events import EventKind
from vswitchctl.model.views.health import HealthView

KNOWN_TO_0_10 = {
    PartKind: """host switch libvirt uplink bond vlan tunnel gateway mirror next-hop exit nat forward-target
        dhcp address-range vm-interface vm-name""",
    Area: "daemon switch database files certificates kernel paths foreign libvirt",
    EventKind: """port.plugged port.gone port.up port.down link.made link.gone bridge.made bridge.gone
        drift.found drift.healed acl.log operation.begun operation.step operation.ended operation.failed
        domain.appeared domain.changed domain.gone domain.recovered domain.unplugged member.joined
        member.refused session.connected session.lost gateway.taken gateway.left process.restarted
        process.failed mac.duplicate loop.found loop.ended bpdu.seen nat.exhausted target.failed
        target.recovered migration.prepare migration.switch migration.activate migration.finish
        migration.failed confirmation.awaited confirmation.given confirmation.expired topology.applied
        topology.destroyed events.lost""",
}


def test_no_kind_is_added_while_a_peer_may_drop_a_reply_for_it():
    assert OLDEST_PEER_RELEASE == "0.10.0", "every peer now accepts new kinds, so delete this test"
    for kinds, known in KNOWN_TO_0_10.items():
        assert set(get_args(kinds) or kinds) <= set(known.split())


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
