"""verify and plan --impact on the command line and over HTTP: what is asked arrives, what is found shows."""

import json
from collections.abc import Iterator

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import Served, document
from tests.support.matrices import matrix_views
from tests.support.samples.endpoint_pair import pair, rule
from vswitchctl.cli.verify_text import isolation_lines
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.errors import Unreachable
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.plan import ImpactView
from vswitchctl.model.views.trace import Hop
from vswitchctl.model.views.verify import (
    CounterexampleView,
    DifferenceView,
    IsolationView,
    ProofView,
    UnknownView,
    VerifyProgress,
    VerifyRequest,
    VerifyView,
)
from vswitchctl.topology.queries.traffic_classes import list_traffic_classes, with_other_ways

HOP = Hop(bridge="br", table="classify", priority=65535, match="ip", words="IPv4 → drop")
HOLDS = IsolationView(tenant="red", other="blue", status="holds", traces=12, pairs=4)
WRONG = DifferenceView(
    source="b:eth0",
    to="a:eth0",
    traffic="tcp 80 (IPv4)",
    expected=True,
    reason="allowed by acl web rule 1",
    line="web.yaml:9",
    shown_by="trace",
    found="dropped by a flow that is not of vswitchctl",
    decided=HOP,
)


def view(*differences: DifferenceView, isolation: IsolationView = HOLDS, beyond: int = 0) -> VerifyView:
    stored = Stored(pair(rule(protocol="tcp", ports=[80])), 3, {}, {"interfaces/a:eth0": "web.yaml:4"})
    implied = Expectations(stored.topology)
    groups, cells, traffic = matrix_views(stored, implied, list(implied.endpoints), list(implied.endpoints))
    why = (f"{beyond} packets: on host 'hv2': it is silent",) if beyond else ()
    proof = ProofView(asked=8 - beyond, of=8, traces=20, beyond=beyond, unproven=why)
    return VerifyView(
        topology="pair",
        generation=3,
        status="in-sync",
        traffic=traffic,
        groups=groups,
        cells=cells,
        differences=differences,
        isolation=(isolation,),
        proof=proof,
    )


def test_the_matrix_is_shown_with_what_reaches_some_only(cli: CommandLine, api: Served) -> None:
    api.service.verify_views["pair"] = view()
    result = cli.run("verify", "pair", "--from", "red", "--to", "b", "--limit", "9")
    assert result.code == 0 and not result.err
    assert result.out.splitlines() == [
        "tenant red  1  2",
        "1 a:eth0       ✓",
        "2 b:eth0    ◐",
        "row to column: ✓ all allowed, ◐ some allowed, · blocked as intended, ? undecided, ✗ faulty",
        "b:eth0 → a:eth0: tcp 80",
        "    blocked for icmp, other tcp ports: no ACL rule of endpoint a:eth0 allows the packet "
        "(web.yaml:4)",
        (
            "tenant isolation holds: no packet of tenant red reaches tenant blue (traced packets: 12, "
            "tested endpoint pairs: 4)"
        ),
        (
            "pair: the topology allows traffic for 2 pairs of endpoints; checked all "
            "8 packets with 20 traces: the flows match the topology"
        ),
    ]
    assert api.service.verified == [VerifyRequest(topology="pair", source="red", to="b", limit=9)]


def test_an_internal_error_in_the_stream_is_not_taken_for_a_lost_connection(
    cli: CommandLine, api: Served
) -> None:
    class Broken(dict):
        def __getitem__(self, name):
            raise KeyError("a bug")

    api.service.verify_views = Broken(pair=None)
    result = cli.run("verify", "pair")
    assert result.code == 1
    assert "KeyError: 'a bug'" in result.err and "report this bug" in result.err
    assert "connection" not in result.err


def test_the_matrix_has_only_the_selected_rows_and_columns(cli: CommandLine, api: Served) -> None:
    stored = Stored(pair(rule(protocol="tcp", ports=[80])), 3, {})
    groups, cells, _ = matrix_views(stored, Expectations(stored.topology), ["b:eth0"], ["a:eth0"])
    api.service.verify_views["pair"] = view().model_copy(update={"groups": groups, "cells": cells})
    lines = cli.run("verify", "pair").out.splitlines()
    assert lines[:3] == ["tenant red  1", "b:eth0      ◐", "  further columns: 1 a:eth0"]
    assert "the topology allows traffic for 1 pair of endpoints" in lines[-1]


@pytest.mark.parametrize("target", ["a:eth0", "b:eth0"])
def test_only_the_selected_pairs_are_explained(cli: CommandLine, api: Served, target: str) -> None:
    stored = Stored(pair(rule(action="deny", **{"from": "10.0.0.0/8"}), rule(protocol="tcp")), 3, {})
    implied = Expectations(
        stored.topology, with_other_ways(list_traffic_classes(stored.topology), stored.topology)
    )
    groups, cells, traffic = matrix_views(stored, implied, list(implied.endpoints), [target])
    api.service.verify_views["pair"] = view().model_copy(
        update={"groups": groups, "cells": cells, "traffic": traffic}
    )
    lines = [
        line
        for line in cli.run("verify", "pair").out.splitlines()
        if "→ a:eth0" in line or line.startswith("    ")
    ]
    assert lines == [
        "b:eth0 → a:eth0: tcp by link-local address",
        "    blocked on the direct path for icmp, tcp: rule 1 of ACL web denies the packet",
    ] * (target == "a:eth0")


def test_a_difference_is_a_line_with_the_flow_that_decides(cli: CommandLine, api: Served) -> None:
    api.service.verify_views["pair"] = view(WRONG)
    result = cli.run("verify", "pair")
    assert result.code == 1
    assert result.err == (
        "error: b:eth0 → a:eth0, tcp 80 (IPv4): according to the topology, the packet reaches the "
        "destination"
        " (allowed by acl web rule 1, web.yaml:9); "
        "dropped by a flow that is not of vswitchctl: flow table=classify,priority=65535,ip on bridge "
        "br belongs to 0x0\n"
    )
    assert "2 b:eth0    ✗" in result.out


def test_a_theorem_that_is_false_has_its_counterexample(cli: CommandLine, api: Served) -> None:
    example = CounterexampleView(
        source="a:eth0",
        reached="c:eth0",
        packet="icmp",
        sentence="a packet of a:eth0 comes to c:eth0",
        hops=(HOP,),
    )
    false = HOLDS.model_copy(update={"status": "false", "counterexample": example})
    api.service.verify_views["pair"] = view(isolation=false)
    result = cli.run("verify", "pair")
    assert result.code == 1
    line = (
        "tenant red is NOT isolated from tenant blue, because a packet of a:eth0 comes to c:eth0. Example "
        "packet: icmp. Path of the packet: br classify"
    )
    assert line in result.out.splitlines()


def test_what_only_another_machine_could_say_is_not_as_implied(cli: CommandLine, api: Served) -> None:
    unproven = HOLDS.model_copy(update={"status": "unproven", "lost": 3, "traces": 5})
    api.service.verify_views["pair"] = view(isolation=unproven, beyond=3)
    result = cli.run("verify", "pair")
    assert result.code == 1
    assert result.out.splitlines()[-3:] == [
        (
            "cannot prove that tenant red is isolated from tenant blue. Some traces are incomplete, "
            "because the packets go to hosts that cannot be queried (incomplete traces: 3 of 5). The "
            "completed traces did not reach tenant blue"
        ),
        "not traced: 3 packets: on host 'hv2': it is silent",
        (
            "pair: the topology allows traffic for 2 pairs of endpoints; checked 5 "
            "of 8 packets with 20 traces: 3 packets could not be traced on other hosts"
        ),
    ]


def test_a_flood_that_nobody_can_follow_leaves_isolation_open(cli: CommandLine, api: Served) -> None:
    unproven = HOLDS.model_copy(update={"status": "unproven", "lost": 1})
    api.service.verify_views["pair"] = view(isolation=unproven)
    result = cli.run("verify", "pair")
    assert result.code == 1 and result.out.endswith("with 20 traces: isolation is not proven\n")


def test_many_tenants_that_hold_are_one_line() -> None:
    declared = HOLDS.model_copy(update={"status": "declared", "routers": ("r",), "line": "web.yaml:3"})
    lines = list(isolation_lines([*[HOLDS] * 30, declared]))
    assert lines == [
        "tenants red and blue are connected by router r (web.yaml:3)",
        "tenant isolation is proven for 30 pairs of tenants; 120 pairs of endpoints were tested",
    ]


def test_json_is_the_view_and_http_answers_it_too(cli: CommandLine, api: Served) -> None:
    api.service.verify_views["pair"] = view(WRONG)
    result = cli.run("verify", "pair", "--json")
    assert result.code == 1 and VerifyView.model_validate_json(result.out) == view(WRONG)
    answer = api.http.get("/topologies/pair:verify", params={"from": "red"})
    assert answer.status_code == 200 and VerifyView.model_validate(answer.json()) == view(WRONG)
    lines = api.http.get("/topologies/pair:verify", params={"format": "ndjson"}).text.splitlines()
    assert [json.loads(line)["done"] for line in lines] == [0, 2]
    assert json.loads(lines[0])["result"] is None and json.loads(lines[1])["result"]["topology"] == "pair"


def test_what_cannot_be_verified_is_said(cli: CommandLine, api: Served) -> None:
    result = cli.run("verify", "pear")
    assert result.code == 1 and result.err.startswith("error: no topology 'pear'")
    assert api.http.get("/topologies/pear:verify").status_code == 404
    assert api.http.get("/topologies/pear:verify", params={"limit": 0}).status_code == 422


def test_a_switch_that_falls_silent_is_what_ends_it(
    cli: CommandLine, api: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(_: VerifyRequest) -> Iterator[VerifyProgress]:
        yield VerifyProgress(done=0, total=2)
        raise Unreachable("ovs-vswitchd does not run", "see its log")

    monkeypatch.setattr(api.service.verification, "verify", broken)
    result = cli.run("verify", "pair")
    assert (result.code, result.err) == (1, "error: ovs-vswitchd does not run; see its log\n")
    assert api.http.get("/topologies/pair:verify").status_code == 503


def test_a_plan_shows_its_impact_where_it_is_asked_for(cli: CommandLine, api: Served) -> None:
    api.service.impact_view = ImpactView(gained=1, lost=0, ending=0, lines=(), most_flows=10)
    file = cli.write_topology()
    assert "Impact:" not in cli.run("plan", file).out
    assert (
        cli.run("plan", file, "--impact")
        .out.splitlines()[-2]
        .startswith("Impact: the change allows 1 new path and blocks 0 paths")
    )
    assert api.http.post("/topologies:plan", json=document()).json()["impact"] is None
    answer = api.http.post("/topologies:plan", params={"impact": True}, json=document()).json()
    assert answer["impact"]["gained"] == 1


@pytest.mark.parametrize(("kind", "code"), [("foreign-flows", 1), ("a-kind-of-the-future", 1), ("limit", 0)])
def test_something_unknown_is_not_proven(cli: CommandLine, api: Served, kind: str, code: int) -> None:
    unproven = HOLDS.model_copy(update={"status": "unproven", "reason": "the reason"})
    unknowns = (UnknownView(kind=kind, reason="the reason", remedy="The remedy."),)
    api.service.verify_views["pair"] = view(isolation=unproven).model_copy(update={"unknowns": unknowns})
    result = cli.run("verify", "pair")
    *_, isolation, unknown, summary = result.out.splitlines()
    assert isolation == "the isolation of tenant red from tenant blue is not proven: the reason"
    assert unknown == "not proven: the reason. The remedy."
    assert "not proven" in summary and result.code == code


def test_many_pairs_with_one_reason_take_one_line() -> None:
    unproven = HOLDS.model_copy(update={"status": "unproven", "reason": "the reason"})
    assert list(isolation_lines([unproven] * 30)) == [
        "tenant isolation is not proven for 30 pairs of tenants: the reason"
    ]
