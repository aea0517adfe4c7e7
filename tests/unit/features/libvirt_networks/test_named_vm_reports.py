"""What a plan and the health say about VMs that a file names as NETWORK/DOMAIN."""

from dataclasses import replace

import pytest

from tests.support.samples.named_vms import edited_text, member, named
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.cli.plan import show_plan
from vswitchctl.diagnostics.health.problems import group_faults
from vswitchctl.features.libvirt_networks.health_vm_names import judge_names
from vswitchctl.model.views.health import Health
from vswitchctl.model.views.plan import PlanView
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.tenants import extract_tenant_part

WEB1, APP1 = member(1, "web1"), member(2, "app1", portgroup="app")
WEB1_END, APP1_END = f"web1:{WEB1.mac}", f"app1:{APP1.mac}"
NOTE = "note: the name web/web1 matches no VM yet (shop.yaml:21, shop.yaml:22, shop.yaml:9)"


def plan_of(old, new):
    return PlanView(topology="shop", generation=1, changes=(), declared=declared_plan(old, new))


@pytest.fixture
def plan_lines(capsys):
    def lines(old, new, verbose=False):
        show_plan(plan_of(old, new), verbose=verbose)
        return capsys.readouterr().out.splitlines()

    return lines


def test_a_mistyped_name_in_a_rule_or_an_assertion_gets_its_correction_and_loses_nothing_today(plan_lines):
    deny = "    - {direction: in, action: deny, from: {interface: web/WEB1}}\n"
    assertion = "expect: {never: [{from: {interface: web/wbe1}, to: {network: lab}}]}\n"
    allow_all = ("acls:\n  db:\n", "acls:\n  db:\n    - {direction: in, action: allow}\n")
    mistyped = edited_text(allow_all, ("acls:\n  db:\n", f"acls:\n  db:\n{deny}")) + assertion
    lines = plan_lines(named(WEB1, text=edited_text(allow_all)), named(WEB1, text=mistyped))
    notes = [line for line in lines if line.endswith("did you mean 'web/web1'?")]
    assert [note.split()[3] for note in notes] == ["web/WEB1", "web/wbe1"]
    losses = [line for line in lines if " lost " in line]
    assert losses and all(line.startswith("  once the VM joins, lost") for line in losses)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("web1:80", "web1:79-81", "'79-81' is not a port number"),
        ("web1:80", "web1:http", "'http' is not a port number"),
        ("web1:80", "web1:79:81", "is not a port number"),
        ("web1:80", "web1:", "is not a port number"),
        ("[web/web1]", '["web/web1:79-81"]', "only in the target of a port forward"),
        ("[web/web1]", '["web/web1:52:54:00:aa:0g"]', "not a MAC address"),
        ("[web/web1]", '["web/web*"]', "no wildcards"),
    ],
)
def test_an_invalid_reference_does_not_become_the_name_of_a_future_vm(old, new, message):
    (error,) = load_text(edited_text((old, new)), "yaml", "shop.yaml").errors
    assert message in error.message


def test_a_plan_without_changes_lists_the_unmatched_names_and_stays_empty(plan_lines):
    assert plan_lines(named(), named()) == [NOTE, "Plan: 0 to add, 0 to change, 0 to remove"]
    assert plan_of(named(), named()).empty
    assert NOTE in plan_lines(None, named())
    assert plan_lines(named(WEB1), named(WEB1)) == ["Plan: 0 to add, 0 to change, 0 to remove"]
    assert not declared_plan(named(), None).unmatched_vms


@pytest.mark.parametrize(
    ("existing", "suggestion"),
    [
        (member(1, "wbe1"), "web/wbe1"),
        (member(1, "Web1"), "web/Web1"),
        (member(1, "web1", "lab"), "lab/web1"),
        (member(1, "web1", "theirs"), None),
        (member(1, "mail"), None),
    ],
)
def test_a_near_miss_suggests_an_existing_vm_of_the_tenant(plan_lines, existing, suggestion):
    stored = named(existing)
    assert plan_lines(stored, stored)[0] == NOTE + (f"; did you mean '{suggestion}'?" if suggestion else "")


def test_a_vm_that_the_file_already_names_is_not_suggested(plan_lines):
    stored = named(WEB1, text=edited_text(("[web/web1]", "[web/web1, web/web2]")))
    assert plan_lines(stored, stored)[0] == "note: the name web/web2 matches no VM yet (shop.yaml:9)"


def test_a_nic_that_the_vm_lacks_is_listed(plan_lines):
    def notes(mac):
        name = f"web/web1:{mac}"
        edits = [("web/web1:80", f"{name}:80"), ("web/web1}", f'"{name}"}}'), ("[web/web1]", f'["{name}"]')]
        stored = named(WEB1, text=edited_text(*edits, ("portgroup: web/app", f'interface: "{name}"')))
        return plan_lines(stored, stored)[:-1]

    assert notes(WEB1.mac) == []
    lines = "shop.yaml:21, shop.yaml:22, shop.yaml:9, shop.yaml:13"
    assert notes(APP1.mac) == [f"note: the name web/web1:{APP1.mac} matches no VM yet ({lines})"]


def test_a_long_list_of_names_says_how_to_see_the_rest(plan_lines):
    names = ", ".join(f"web/vm{number}" for number in range(24))
    stored = named(WEB1, text=edited_text(("[web/web1]", f"[{names}]")))
    assert (
        plan_lines(stored, stored)[-2] == "note: no VM matches 4 more names; add --verbose to list all names"
    )
    assert sum("matches no VM yet" in line for line in plan_lines(stored, stored, verbose=True)) == 24


@pytest.mark.parametrize(
    ("edit", "expected"),
    [
        (
            ("[web/web1]", "[web/app1]"),
            [
                "~ group frontends: members: [web/web1] -> [web/app1]  (shop.yaml:9)",
                f"  lost   tcp 5432: {WEB1_END} → db:eth0",
                f"  gained tcp 5432: {APP1_END} → db:eth0",
            ],
        ),
        (
            ("portgroup: web/app", "portgroup: web/default"),
            [
                f"  lost   tcp 6379: {APP1_END} → db:eth0, also for VMs that join later",
                f"  gained tcp 6379: {WEB1_END} → db:eth0, also for VMs that join later",
            ],
        ),
        (
            ("web/web1:80", "web/later:80"),
            [
                f"  lost   tcp 8080: outside → {WEB1_END}, NAT address 198.51.100.10, inside port 80",
                "note: the name web/later matches no VM yet (shop.yaml:22)",
            ],
        ),
        (
            ("11: web/web1", "11: web/app1"),
            [
                f"  gained all traffic: outside → {APP1_END}, NAT address 198.51.100.11",
                f"  lost   all traffic: outside → {WEB1_END}, NAT address 198.51.100.11",
            ],
        ),
        (
            ("app: {}", "app: {allowed: [{ip: 10.9.0.0/24}]}"),
            ["~ port group app of web: allowed: [] -> [{ip: 10.9.0.0/24}]  (shop.yaml:4)"],
        ),
    ],
)
def test_a_plan_shows_the_change_and_its_impact(plan_lines, edit, expected):
    lines = plan_lines(named(WEB1, APP1), named(WEB1, APP1, text=edited_text(edit)))
    assert [line for line in lines if line in expected] == expected, lines


def site_health(stored):
    return [
        view._replace(host=host).as_health()
        for host in ("hv1", "hv2", "hv3")
        for view in judge_names(replace(stored, home="hv1"), host)
    ]


def test_each_name_is_reported_by_one_host_and_is_no_fault():
    assert [view.health for view in site_health(named())] == [Health.INACTIVE]
    assert [view.health for view in site_health(named(WEB1))] == [Health.OK]


def test_a_clash_is_one_problem_that_names_all_domains():
    second, third = member(3, "web1", host="hv2"), member(4, "web1", host="hv3")
    (problem,) = group_faults(site_health(named(WEB1, second, third)))
    assert problem.reason == (
        f"3 domains have the name web/web1. vswitchctl uses the domain that had the name first "
        f"(domain {WEB1.domain} on host hv1). References to the name do not apply to these duplicates: "
        f"domain {second.domain} on host hv2, domain {third.domain} on host hv3"
    )
    assert f"virsh domrename {second.domain} NEW_NAME" in problem.remedy
    assert (problem.severity, problem.source, problem.consequences) == ("degraded", "shop.yaml:21", ())


def test_a_clash_concerns_only_the_tenant_of_the_network():
    theirs = member(5, "web1", "theirs", host="hv3")
    assert not group_faults(site_health(named(WEB1, theirs)))
    stored = named(WEB1, member(3, "web1", host="hv2"), theirs)
    (view,) = site_health(stored)
    assert theirs.domain not in view.model_dump_json()
    assert view.entity in extract_tenant_part(stored.topology, "shop").entities
    assert view.entity not in extract_tenant_part(stored.topology, "other").entities
