"""The names and positions of suggested rules, the accumulation of counts, and the check of the key."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.scenarios.audit import DENY_ALL, tiers
from vswitchctl.features.acl.audit.records import Record, RecordFiles, record_cookie
from vswitchctl.features.acl.audit.suggestions import suggest_rules
from vswitchctl.model.flow import CountedFlow
from vswitchctl.model.views.audit import AclAuditView, AuditEntryView, AuditRecordView
from vswitchctl.topology.load import load_text


def suggest(
    document: dict[str, Any], *peers: str, wide: bool = False, kind: str = "connection"
) -> AclAuditView:
    """Suggest rules for port 80 of `db`, and check that the pasted rules are valid and sufficient."""
    entries = [
        AuditEntryView(direction="in", peer=peer, protocol="tcp", port=80, kind=kind, count=1)
        for peer in peers
    ]
    record = AuditRecordView(topology="tiers", interface="db:eth0", entries=entries)
    before = load_text(yaml.safe_dump(document)).require()
    view = suggest_rules(before, record, {}, wide=wide)
    if view.text:
        acls = document["acls"] | yaml.safe_load(view.text)["acls"]
        after = load_text(yaml.safe_dump(document | {"acls": acls})).require()
        assert all(entry.allowed for entry in suggest_rules(after, record, {}).entries)
        assert all(rule in after.acls[name] for name, rules in before.acls.items() for rule in rules)
    return view


@pytest.mark.parametrize(
    ("peers", "wide", "expected"),
    [
        (["10.1.0.5"], False, [{"interface": "user:eth0"}]),
        (["10.1.0.5", "fd00:1::11"], False, [{"group": "clients"}]),
        (["10.1.0.5", "10.1.0.6", "10.1.0.11"], False, [{"network": "net1"}]),
        (["10.2.0.12", "192.0.2.1"], False, ["192.0.2.1/32", {"interface": "app:eth0"}]),
        (["10.1.0.77"], True, [{"network": "net1"}]),
        (["10.1.0.5", "2001:db8::1"], True, [None]),
    ],
)
def test_a_rule_names_no_member_that_was_not_recorded(
    peers: list[str], wide: bool, expected: list[object]
) -> None:
    document = tiers(db=DENY_ALL) | {"groups": {"clients": {"members": ["user:eth0", "web:eth0"]}}}
    assert [new.rule.get("from") for new in suggest(document, *peers, wide=wide).suggestions] == expected


def test_a_specific_deny_rule_is_overridden_only_for_the_recorded_peer() -> None:
    deny = {
        "direction": "in",
        "action": "deny",
        "from": {"network": "net1"},
        "log": True,
        "description": "a\n#b",
    }
    view = suggest(tiers(db=[deny, DENY_ALL[0]]), "10.1.0.5", "10.2.0.12", wide=True)
    assert [(new.position, new.rule["from"], new.overrides) for new in view.suggestions] == [
        (0, {"interface": "user:eth0"}, "rule 1 of ACL db (deny any from network net1)"),
        (1, {"network": "net2"}, ""),
    ]


def test_a_rule_does_not_turn_on_default_deny_in_a_shared_acl() -> None:
    document = tiers(db=[{"direction": "in", "action": "allow", "protocol": "udp"}], app=DENY_ALL[1:])
    document["nodes"]["db"]["interfaces"]["eth0"]["acls"] = ["db", "app"]
    assert [(new.acl, new.position) for new in suggest(document, "10.1.0.5").suggestions] == [("db", 1)]


@pytest.mark.parametrize(("blue_acls", "peer"), [([], {"interface": "app:eth0"}), (["db"], "10.2.0.12/32")])
def test_another_tenant_with_the_same_addresses_is_never_named(blue_acls: list[str], peer: object) -> None:
    document = yaml.safe_load("{name: tiers, tenants: {red: {}, blue: {}}, nodes: {br0: {kind: bridge}}}")
    document["networks"] = {name: {"tenant": name, "subnets": "10.2.0.0/24"} for name in ("red", "blue")}
    for name, tenant, host, acls in (
        ("a", "blue", 12, blue_acls),
        ("app", "red", 12, []),
        ("db", "red", 13, ["db"]),
    ):
        interfaces = {"eth0": {"network": tenant, "ip": f"10.2.0.{host}/24", "acls": acls}}
        document["nodes"][name] = {
            "kind": "namespace",
            "tenant": tenant,
            "bridge": "br0",
            "interfaces": interfaces,
        }
    view = suggest(document | {"acls": {"db": DENY_ALL}}, "10.2.0.12")
    assert [new.rule["from"] for new in view.suggestions] == [peer]
    assert ("also apply to a:eth0" in "".join(view.warnings)) == bool(blue_acls)


def test_stray_packets_cause_a_warning_instead_of_a_rule() -> None:
    view = suggest(tiers(db=DENY_ALL), "10.1.0.5", kind="invalid")
    assert not view.suggestions and "10.1.0.5 belong to no connection" in view.warnings[0]


DENY_UDP = [{"direction": "in", "action": "deny", "protocol": "udp"}]


@pytest.mark.parametrize(
    ("acl", "counts", "ports", "warning"),
    [
        (
            DENY_ALL,
            {5005: 1, 5007: 1, 44558: 1, 54437: 2, 60400: 1},
            [5005, 5007, "32768-65535"],
            "therefore",
        ),
        (DENY_ALL, {50000: 40, 50051: 9, 51820: 17}, [50000, 50051, 51820], ""),
        (DENY_ALL, {53: 1, 123: 1, 161: 1, 5353: 1}, [53, 123, 161, 5353], ""),
        (DENY_ALL, {44558: 1}, [44558], "only once"),
        (DENY_ALL, {10002: 1, 14670: 1, 19008: 1}, [10002, 14670, 19008], "only once"),
        (DENY_UDP, {44558: 1, 54437: 1, 60400: 1}, [44558, 54437, 60400], "only once"),
    ],
    ids=["client ports", "busy services", "rare services", "one client port", "RTP", "specific rule"],
)
def test_changing_ports_get_a_range_or_a_warning(
    acl: list[dict[str, Any]], counts: dict[int, int], ports: list[object], warning: str
) -> None:
    entries = [
        AuditEntryView(direction="in", peer="10.1.0.5", protocol="udp", port=port, kind="connection", count=n)
        for port, n in counts.items()
    ]
    record = AuditRecordView(topology="tiers", interface="db:eth0", entries=entries)
    view = suggest_rules(load_text(yaml.safe_dump(tiers(db=[*acl, DENY_ALL[0]]))).require(), record, {})
    assert [(new.rule["ports"], new.count) for new in view.suggestions] == [(ports, sum(counts.values()))]
    found = [text for text in view.warnings if "udp from 10.1.0.5" in text]
    assert [warning in text for text in found] == [True] * bool(warning)


def test_audit_mode_without_acls_is_refused() -> None:
    document = tiers()
    document["nodes"]["db"]["interfaces"]["eth0"]["audit"] = True
    document["networks"]["net1"] |= {"libvirt": True, "dhcp": True, "portgroups": {"web": {"audit": True}}}
    findings = load_text(yaml.safe_dump(document)).findings
    assert sum("audit mode needs ACLs" in str(finding) for finding in findings) == 2


def test_a_flow_that_was_learned_again_is_added_even_if_its_counter_is_the_same() -> None:
    record = Record(topology="tiers", interface="db:eth0")
    for now, packets, age, total in ((100, 4, 1, 5), (105, 4, 6, 5), (110, 6, 11, 7), (200, 6, 50, 14)):
        record.add("br0", [CountedFlow(b"\1", b"", packets, 0, age)], now, now + 0.1)
        assert record.counts == {"01": total}


def test_a_damaged_file_is_reported_and_does_not_hide_other_records(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    files, mark = RecordFiles(tmp_path), record_cookie("tiers", "db:eth0")
    files.store(mark, Record(topology="tiers", interface="db:eth0"))
    (tmp_path / "audit/other.json").write_text("{")
    assert files.load().keys() == {mark} and "damaged" in caplog.text
    files.delete_all()
    assert not any(tmp_path.iterdir())
