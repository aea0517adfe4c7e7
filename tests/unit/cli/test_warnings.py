"""The commands show one line for each kind of warning, and hide a warning while it is accepted."""

import json

import pytest
import yaml

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import Served
from vswitchctl.changes.refuse import validation_warnings
from vswitchctl.cli.warning_text import finding_lines, new_warnings
from vswitchctl.cluster.database.faults import faults, find_local_faults
from vswitchctl.diagnostics.doctor.site_warnings import is_planned, mark_accepted
from vswitchctl.model.concerns import Concern, concerning
from vswitchctl.model.state.acceptances import Acceptance
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.views.database import ClusterView, MemberView
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.vms import NicView, VmView
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.topology.document import Finding

TOO_LARGE = "the VM's NIC has MTU 1500, but network 'web' supports only MTU {}"


def warning(check="clock", found="the clock is not synchronised", **fields):
    return FindingView(
        **{"area": "kernel", "level": "warning", **fields}, check=check, found=found, remedy="fix it"
    )


def mtu_warning(vm, mtu=1450):
    entity = f"interfaces/{vm}"
    return warning("MTU", TOO_LARGE.format(mtu), code="vm-mtu-too-large", topology="shop", entity=entity)


def attention(cli, *options):
    lines = cli.run("status", *options).out.splitlines()
    return [line for line in lines if line.startswith(("Warning", "Accepted"))]


def states(cli):
    listed = json.loads(cli.run("warning", "list", "--json").out)["warnings"]
    return {(one["code"], one["object"]): one["state"] for one in listed}


def test_status_has_one_line_for_each_kind_with_the_most_serious_first(cli: CommandLine, api: Served):
    readable = warning("permissions", "others can read the database")
    api.service.findings = (warning(), *map(mtu_warning, "abc"), readable)
    permissions, mtu, clock = attention(cli)
    assert permissions == "Warning: permissions on hv1: others can read the database; fix it"
    assert "2 more of this kind, about shop/interfaces/b, shop/interfaces/c" in mtu
    assert "the clock is not synchronised" in clock
    assert len(attention(cli, "--verbose")) == 5


def test_an_accepted_warning_is_hidden_until_its_facts_change(cli: CommandLine, api: Served):
    api.service.findings = (mtu_warning("a"), mtu_warning("b"))
    accepted = cli.run("warning", "accept", "vm-mtu-too-large", "shop/interfaces/a", "--reason", "[b]static")
    assert accepted.code == 0, accepted
    (shown,) = attention(cli)
    assert "interfaces/b" in shown and "interfaces/a" not in shown
    assert attention(cli, "-v")[-1].endswith("(because: [b]static)")
    assert "interfaces/a" not in cli.run("doctor").out and "[b]static" in cli.run("doctor", "--all").out
    assert states(cli)["vm-mtu-too-large", "shop/interfaces/a"] == "accepted"

    api.service.findings = (mtu_warning("a", 1300),)
    assert len(attention(cli)) == 1
    assert states(cli) == {("vm-mtu-too-large", "shop/interfaces/a"): "changed"}
    api.service.findings = ()
    assert states(cli) == {("vm-mtu-too-large", "shop/interfaces/a"): "absent"}


def test_without_an_object_only_the_present_objects_are_accepted(cli: CommandLine, api: Served):
    api.service.findings = (mtu_warning("a"), mtu_warning("b"))
    assert cli.run("warning", "accept", "vm mtu too large", "--reason", "static").code == 0
    assert attention(cli) == []
    assert json.loads(cli.run("status", "--json").out)["warnings"] == 0
    api.service.findings += (mtu_warning("c"),)
    assert len(attention(cli, "-v")) == 3 and "interfaces/c" in attention(cli)[0]
    assert cli.run("warning", "withdraw", "vm-mtu-too-large").code == 0
    assert set(states(cli).values()) == {"open"}


def test_an_acceptance_does_not_hide_the_fault_that_a_warning_becomes(cli: CommandLine, api: Served):
    api.service.findings = (warning(),)
    assert cli.run("warning", "accept", "clock", "--reason", "no NTP").code == 0
    api.service.findings = (warning(level="error"),)
    assert cli.run("status").code == cli.run("doctor").code == 1


@pytest.mark.parametrize(
    ("finding", "arguments", "message"),
    [
        (warning(level="error"), ("clock", "--reason", "x"), "a fault cannot be accepted"),
        (warning("bonds", cause="bond:hv1"), ("bonds", "--reason", "x"), "a fault cannot be accepted"),
        (warning("renamed"), ("renamed", "--reason", "x"), "a fault cannot be accepted"),
        (warning(), ("clok", "--reason", "x"), "no warning with the code 'clok'"),
        (warning(), ("clock", "hv2", "--reason", "x"), "'hv1'"),
        (warning(), ("clock", "", "--reason", "x"), "the object is invalid"),
        (warning(), ("clock", "--reason", " "), "the reason is invalid"),
        (warning(), ("clock", "--reason", "x" * 201), "at most 200 characters"),
    ],
)
def test_a_refused_acceptance_stores_nothing(cli: CommandLine, api: Served, finding, arguments, message):
    api.service.findings = (finding,)
    result = cli.run("warning", "accept", *arguments)
    assert result.code == 1 and message in result.err, result
    assert not api.service.acceptances


def test_vm_list_merges_and_hides_the_warnings_of_nics(cli: CommandLine, api: Served):
    too_large = WarningView(code="vm-mtu-too-large", message=TOO_LARGE.format(1450), remedy="fix it")

    def vm(name, more=""):
        fields = {"reason": too_large.text + more, "warning": None if more else too_large}
        nic = NicView(mac="m", topology="shop", entity=f"interfaces/{name}", status="in-sync", **fields)
        return VmView(domain=name, state="running", nics=(nic,))

    def remarks(*options):
        return [line for line in cli.run("vm", "list", *options).out.splitlines() if " is in-sync" in line]

    api.service.vm_views = (vm("a"), vm("b"))
    api.service.findings = (mtu_warning("a"), mtu_warning("b"))
    assert len(remarks()) == 1
    assert cli.run("warning", "accept", "vm-mtu-too-large", "--reason", "static").code == 0
    assert (len(remarks()), len(remarks("--verbose"))) == (0, 2)
    api.service.vm_views = (vm("a", ". Also, the filter has no effect"),)
    assert len(remarks()) == 1


@pytest.mark.parametrize(("suffix", "dump"), [("yaml", yaml.safe_dump), ("json", json.dumps)])
def test_a_plan_hides_only_the_accepted_warning_of_its_file(cli, api, monkeypatch, suffix, dump):
    plan = api.service.plan

    def plan_with_validation(request, **options):
        return plan(request, **options).with_warnings(*validation_warnings(request.document.topology))

    monkeypatch.setattr(api.service, "plan", plan_with_validation)
    node = {
        "kind": "namespace",
        "bridge": "br0",
        "interfaces": {"eth0": {"network": "web", "learn_limit": 7}},
    }
    nodes = {"br0": {"kind": "bridge"}, "a": node, "b": json.loads(json.dumps(node))}
    file = cli.write(f"shop.{suffix}", dump({"name": "shop", "networks": {"web": {}}, "nodes": nodes}))
    (line,) = cli.run("apply", file, "--yes").err.splitlines()
    assert "'learn_limit' has no effect" in line and "1 more of this kind" in line

    accepted = cli.run("warning", "accept", "validation", min(states(cli))[1], "--reason", "for later")
    assert accepted.code == 0, accepted
    (line,) = cli.run("plan", file).err.splitlines()
    assert "nodes.b." in line and "more of this kind" not in line
    assert cli.run("warning", "accept", "validation", "--reason", "for later").code == 0
    result = cli.run("plan", file)
    assert "learn_limit" not in result.out + result.err
    assert cli.run("plan", file, "--verbose").out.count("(because: for later)") == 2


def test_a_plan_merges_only_the_warnings_that_say_the_same():
    changing = [
        WarningView(
            code="vm-mtu-changes",
            entity=f"interfaces/{vm}",
            message=f"the MTU of VM '{vm}' is 1300",
            concern=concerning("dhcp"),
        )
        for vm in "abcdefgh"
    ]
    opening = [
        WarningView(code="default-deny-ends", message=f"all {way} traffic passes") for way in ("in", "out")
    ]
    plan = PlanView(topology="shop", generation=1, changes=(), warning_details=(*changing, *opening))
    inbound, outbound, mtu = new_warnings(plan)
    assert (inbound, outbound) == ("all in traffic passes", "all out traffic passes")
    assert "(7 more of this kind, about interfaces/b, " in mtu and "interfaces/h" not in mtu
    assert len(new_warnings(plan, verbose=True)) == 10


def test_different_warnings_about_a_file_keep_their_lines():
    findings = [
        Finding("warning", "a.yaml", 3, "nodes.a", "it has no link", "add one", concerning("unlinked")),
        Finding("warning", "a.yaml", 0, "", "the file is odd"),
        Finding("warning", "a.yaml", 0, "", "the file is old"),
    ]
    texts = list(map(str, findings))
    assert finding_lines(texts, findings, verbose=False) == texts


def low_disk(mebibytes):
    cluster = ClusterView(
        kind="cluster", state="", writable=True, members=(), size=0, schema_version="", free=mebibytes * 2**20
    )
    (fault,) = find_local_faults(cluster)
    return fault._replace(check="disk").as_finding()


def modules(*names, kind="modules", found="modules are missing"):
    return warning("modules", found, concern=concerning(kind, *names))


@pytest.mark.parametrize(
    ("accepted", "later", "state"),
    [
        (low_disk(40), low_disk(55), "accepted"),
        (low_disk(40), low_disk(39), "accepted"),
        (low_disk(40), low_disk(30), "changed"),
        (modules("a", "b"), modules("b", found="other words"), "accepted"),
        (modules("a", "b"), modules("b", "c"), "changed"),
        (modules("a"), modules("a", kind="other"), "changed"),
        # Without facts on both sides, the message decides.
        (warning("modules", "modules are missing"), modules("a"), "accepted"),
        (warning("modules", "other words"), modules("a"), "changed"),
        (modules("a"), warning("modules", "modules are missing"), "accepted"),
        (modules("a"), warning("modules", "other words"), "changed"),
    ],
)
def test_an_acceptance_ends_only_if_the_facts_get_worse_or_differ(cli, api, accepted, later, state):
    api.service.findings = (accepted,)
    assert cli.run("warning", "accept", accepted.check, "--reason", "known").code == 0
    api.service.findings = (later,)
    assert list(states(cli).values()) == [state]
    assert len(attention(cli)) == (state == "changed")


def test_an_acceptance_that_release_0_11_has_stored_still_applies():
    record = {
        "key": ["clock", "", "", "hv1"],
        "facts": ["3f4f633dfc1df536"],
        "reason": "no NTP",
        "by": "root",
        "time": "2027-01-01T00:00:00Z",
    }
    stored = Acceptance.model_validate_json(json.dumps(record))
    assert mark_accepted(warning(host="hv1", concern=Concern()), {stored.key: stored}).accepted == "no NTP"


@pytest.mark.parametrize(
    ("unreachable", "maintenance", "expected"),
    [([1], {"hv1"}, True), ([1], {"hv11"}, False), ([1], set(), False), ([1, 5], {"hv1"}, False)],
)
def test_missing_members_are_planned_only_if_their_hosts_are_in_maintenance(
    unreachable, maintenance, expected
):
    hosts = {f"hv{number}": StoredHost(f"hv{number}", "", f"192.0.2.{number}:6644") for number in (1, 11)}
    members = [
        MemberView(
            id=str(number),
            address=f"ssl:192.0.2.{number}:6643",
            role="follower",
            reachable=number not in unreachable,
            here=number == 2,
        )
        for number in (1, 2, 3, 5, 11)
    ]
    cluster = ClusterView(kind="cluster", state="", writable=True, members=members, size=0, schema_version="")
    (fault,) = faults(cluster)
    assert is_planned(fault.as_finding(), hosts, maintenance) == expected
