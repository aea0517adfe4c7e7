"""The totals count each byte once, whatever happens to devices, flows, rules, tenants and the daemon."""

import tempfile
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.simulation.compiled import allocated, compiled_with_ports
from vswitchctl.diagnostics.telemetry import metric_families as families
from vswitchctl.diagnostics.telemetry.sources import find_sources
from vswitchctl.diagnostics.telemetry.sums import RETENTION, Sums
from vswitchctl.model.meter import COUNTERS
from vswitchctl.model.state.counters import BridgeCounts, FinalCount, FinalCounts, PortCounts
from vswitchctl.model.views.tokens import TenantName
from vswitchctl.pipeline.cookies import DEFAULT_DENY_RULES, rules_of, without_rule
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.topology.load import load_text

DENY = "{direction: in, action: deny}"
TEXT = f"""
name: site
tenants: {{red: {{}}, blue: {{}}}}
networks: {{web: {{tenant: red, subnets: 10.1.0.0/24}}}}
nodes:
  br0: {{kind: bridge}}
  wan: {{kind: uplink, bridge: br0, interface: eth1, network: web}}
  vm:
    kind: namespace
    tenant: red
    bridge: br0
    interfaces: {{eth0: {{network: web, ip: 10.1.0.9/24, acls: a, qos: slow}}}}
qos: {{slow: {{max_rate: {{in: 1mbit}}}}}}
acls: {{a: [{DENY}]}}
"""


def make_pass(text=TEXT, tenant_id="first"):
    stored = replace(allocated(load_text(text).require()), tenant_ids={"red": tenant_id, "blue": "other"})
    return Pass(desired=compiled_with_ports(stored), intent={"site": stored}, ovs=Mock())


FIRST = make_pass()
KEYS = {(source.kind, source.direction): key for key, source in find_sources(FIRST).items()}
DEVICE = KEYS["port", ""]
OFPORTS = {port: 1 if port.name == DEVICE else 2 for port in FIRST.desired.ovs.ports}


class Host:
    """Gives `Sums` the results of passes, and readings."""

    def __init__(self, directory):
        self.done = FIRST
        self.netlink = SimpleNamespace(final_counts=FinalCounts())
        self.openflow = SimpleNamespace(final_counts=FinalCounts())
        self._directory = Path(directory)
        self.restart()

    def restart(self):
        self.sums = Sums(None, self, self._directory)

    def snapshot(self):
        return SimpleNamespace(last_pass=self.done)

    def ofports(self):
        return OFPORTS if self.done.intent else {}

    def scrape(self, rules=None, moment=None, **counts):
        ports = {1: PortCounts(**counts), 2: PortCounts(rx_bytes=10**6)}
        self.sums.add({"br0": BridgeCounts(ports, {}, rules or {}, moment or time.monotonic())})

    def delete_device(self, **counts):
        self.netlink.final_counts.append(FinalCount(DEVICE, PortCounts(**counts), time.monotonic()))
        self.sums.passed(self.done, self.done, PassChanges())

    def series(self, family, caller=None, **wanted):
        rows = self.sums.rows(family, caller)
        named = [(dict(zip(family.labels, labels, strict=True)), value) for labels, value in rows]
        return [(labels, value) for labels, value in named if wanted.items() <= labels.items()]

    def values(self, family, caller=None, **wanted):
        return [value for _, value in self.series(family, caller, **wanted)]


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


RED_SENT = families.TENANT_TRAFFIC[2]


@given(
    st.lists(st.integers(1, 99) | st.sampled_from(["scrape", "delete", "restart", "late", "gone", "unplug"]))
)
def test_each_byte_counts_once(steps):
    with tempfile.TemporaryDirectory() as directory:
        host = Host(directory)
        host.scrape()
        sent = device = 0
        for step in steps:
            if step == "scrape":
                host.scrape(rx_bytes=device)
            elif step == "unplug":  # The device stays, and is plugged in again.
                final = FinalCount(DEVICE, PortCounts(rx_bytes=device), time.monotonic(), ends=False)
                host.openflow.final_counts.append(final)
                host.sums.passed(FIRST, FIRST, PassChanges())
            elif step == "restart":
                host.restart()
            elif step in ("delete", "late", "gone"):
                begun = time.monotonic()
                if step == "gone":  # The switch reports zeros before the kernel's event arrives.
                    host.scrape()
                host.delete_device(rx_bytes=device)
                if step == "late":
                    host.scrape(rx_bytes=device, moment=begun)
                device = 0
            else:
                sent += step
                device += step
        host.scrape(rx_bytes=device)
        assert host.values(families.INTERFACE_BYTES, direction="out") == [sent]
        assert host.values(RED_SENT, tenant="red") == [sent], "the uplink does not count"


def test_drops_that_fall_alone_are_no_reset(host):
    host.scrape(rx_bytes=500, tx_dropped=3)
    host.scrape(rx_bytes=600)
    assert host.values(RED_SENT, tenant="red") == [600]


def test_the_outside_counts_only_what_a_limit_has_delivered(host):
    assert KEYS["outside", "in"][1] in COUNTERS
    host.scrape({KEYS["outside", "in"][1]: (3, 300), KEYS["limit", "in"][1]: (6, 600)}, tx_bytes=500)
    assert host.values(families.OUTSIDE_BYTES, direction="in") == [300]
    assert host.values(families.LIMIT_BYTES, node="vm", direction="in") == [600]
    assert host.values(families.TENANT_DROPS, tenant="red", reason="limit") == [6]


def rule_cookies(done):
    stored = done.intent["site"]
    return [rule.cookie for rule in rules_of(stored.topology, stored.places)]


def test_a_rule_keeps_its_total_and_its_id_in_another_position(host):
    host.scrape({rule_cookies(FIRST)[0]: (500, 0)})
    ((before, _),) = host.series(families.RULE_PACKETS)
    host.done = make_pass(
        TEXT.replace(DENY, f"{{direction: in, action: deny, protocol: tcp}}, {DENY}, {DENY}")
    )
    host.scrape()
    rules = {
        labels["rule"]: (labels["rule_id"], value) for labels, value in host.series(families.RULE_PACKETS)
    }
    assert rules["2"] == (before["rule_id"], 500)
    assert rules["1"][1] == rules["3"][1] == 0
    assert len({rule_id for rule_id, _ in rules.values()}) == 3
    host.done = FIRST
    host.scrape()
    assert host.values(families.RULE_PACKETS) == [500]


def test_a_rule_keeps_its_total_while_unused_but_gives_it_to_no_tenant(host):
    hits = {rule_cookies(FIRST)[0]: (500, 0)}
    host.scrape(hits)
    host.done = make_pass(TEXT.replace(" acls: a,", ""))
    host.scrape(hits)
    assert host.values(families.RULE_PACKETS, tenant="") == [500]
    assert host.values(families.RULE_PACKETS, TenantName("red")) == []
    host.done = make_pass(tenant_id="second")
    host.scrape(hits)
    assert host.values(families.RULE_PACKETS, TenantName("red")) == [0]


def test_a_rule_that_loses_some_of_its_flows_counts_nothing_again(host):
    for packets in (500, 300, 310):
        host.scrape({rule_cookies(FIRST)[0]: (packets, 0)})
    assert host.values(families.RULE_PACKETS) == [510]


def test_the_drops_of_a_tenant_include_the_default_deny(host):
    (deny,) = rule_cookies(FIRST)
    host.scrape({deny: (2, 200), without_rule(deny) | DEFAULT_DENY_RULES["in"]: (3, 300)})
    assert host.values(families.TENANT_DROPS, tenant="red", reason="acl") == [5]


def test_a_tenant_reads_nothing_of_others_or_of_its_predecessor(host, monkeypatch):
    host.scrape(rx_bytes=500)
    assert host.values(RED_SENT, TenantName("red")) == [500]
    assert host.values(RED_SENT, TenantName("red", "elsewhere")) == []
    assert host.values(families.INTERFACE_BYTES, TenantName("blue")) == []
    later = time.time() + 5
    monkeypatch.setattr(time, "time", lambda: later)
    host.done = make_pass(tenant_id="second")
    host.scrape(rx_bytes=507)
    assert host.values(families.INTERFACE_BYTES, TenantName("red"), direction="out") == [7]
    assert host.values(families.INTERFACE_BYTES, direction="out") == [500, 7]
    assert host.values(families.INTERFACE_BYTES, direction="out", tenant_id="first") == [500]
    assert host.values(RED_SENT, tenant="red") == [7]


def test_a_final_value_stays_for_an_hour(host, monkeypatch):
    host.scrape(rx_bytes=500)
    host.done = Pass(ovs=Mock())
    start = time.time()
    for seconds, expected in ((RETENTION - 60, [500]), (RETENTION + 60, [])):
        monkeypatch.setattr(time, "time", lambda seconds=seconds: start + seconds)
        host.scrape()
        assert host.values(families.INTERFACE_BYTES, direction="out") == expected


def test_a_scrape_before_the_first_pass_forgets_nothing(host):
    hits = {rule_cookies(FIRST)[0]: (500, 0)}
    host.scrape(hits)
    host.restart()
    host.done = Pass()
    host.sums.add({})
    assert host.values(families.RULE_PACKETS) == [500]
    host.done = FIRST
    host.scrape(hits)
    assert host.values(families.RULE_PACKETS) == [500]


def test_nothing_is_read_or_saved_without_a_scraper(host, tmp_path):
    host.sums.before_edit()
    host.delete_device(rx_bytes=500)
    assert not host.netlink.final_counts
    assert not list(tmp_path.iterdir())
