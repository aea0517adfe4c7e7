"""A bridge with a user's controller refuses what would need the flows of vswitchctl."""

from contextlib import nullcontext
from contextvars import copy_context
from functools import partial

import pytest
import yaml

from tests.support.manual_examples import merged
from tests.support.samples.prepared import basis_of, prepared
from vswitchctl.changes.controller_access import guarding_controllers
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.errors import Conflict, Forbidden
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.views.tokens import CALLER, Caller, Role
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology import load_text

TOPOLOGY = """
name: sdn
tenants: [lab]
networks: {lan: {subnets: [10.0.0.0/24]}, other: {}}
acls: {open: [{direction: in, action: allow}]}
qos: {slow: {max_rate: 1mbit}}
nodes:
  br0: {kind: bridge}
  s1: {kind: bridge, network: lan, controller: "unix:/run/app.sock", dpid: 1, bridge: br0}
  s2: {kind: bridge, network: lan, controller: "tcp:127.0.0.1:6653", bridge: s1}
  h1: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lan, ip: 10.0.0.1/24}}}
"""


def errors(change: str) -> str:
    text = yaml.safe_dump(merged(yaml.safe_load(TOPOLOGY), yaml.safe_load(change)))
    return "\n".join(str(finding) for finding in load_text(text).findings if finding.severity == "error")


def test_controlled_bridges_may_form_a_loop() -> None:
    third = "{kind: bridge, network: lan, controller: 'ssl:192.0.2.1:6653', bridge: s2}"
    assert errors(f"{{nodes: {{s3: {third}}}, links: [{{ends: [s3, s1]}}]}}") == ""


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ("nodes: {h1: {interfaces: {eth0: {acls: open}}}}", "cannot enforce the key 'acls'"),
        ("nodes: {h1: {interfaces: {eth0: {qos: slow}}}}", "cannot enforce the key 'qos'"),
        ("networks: {lan: {dhcp: true}}", "cannot serve"),
        ("networks: {lan: {storm: {broadcast: 100pps}}}", "key 'storm', which vswitchctl cannot serve"),
        ("nodes: {s2: {network: other}}", "carries only network"),
        ("nodes: {s2: {network: null}}", "must name"),
        ("nodes: {s2: {network: lna}}", "unknown network"),
        ("nodes: {s2: {dpid: 1}}", "already has the datapath ID"),
        ("nodes: {br0: {protocols: OpenFlow13}}", "only a bridge with the key 'controller'"),
        ("nodes: {s2: {protocols: OpenFlow13, controller: 'ssl:192.0.2.1:6653'}}", "a connection with TLS"),
        ("nodes: {br0: {dpid: 2}}", "only a bridge with the key 'controller'"),
        ("nodes: {s2: {controller: 'tcp:192.0.2.1:6653'}}", "only on a loopback address"),
        ("nodes: {s2: {controller: ''}}", "unix:/PATH"),
        ("nodes: {s2: {controller: 'ptcp:6653'}}", "unix:/PATH"),
        ("nodes: {lb: {kind: linux-bridge, network: lan, bridge: s1}}", "only bridges, namespaces and VMs"),
        ("links: [{ends: [s2, br0]}]", "only one link"),
        ("links: [{ends: [s2, s1], kind: patch}]", "cannot have the kind 'patch'"),
    ],
)
def test_a_key_or_link_that_needs_flows_is_refused(change: str, error: str) -> None:
    assert error in errors(change)


def test_assertions_vouch_only_for_what_managed_bridges_enforce() -> None:
    nodes = """
  m1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.0.0.2/24, acls: from-h2}}}
  h2: {kind: namespace, bridge: s2, interfaces: {eth0: {network: lan, ip: 10.0.0.3/24}}}
  m2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: other}}}
expect:
  always: [{from: {interface: "h1:eth0"}, to: {interface: "h2:eth0"}, protocol: tcp}]
  never:
    - {from: {interface: "h1:eth0"}, to: {interface: "m1:eth0"}, protocol: tcp}
    - {from: {network: lan}, to: {network: other}}
"""
    acl = "from-h2: [{direction: in, action: allow, from: 10.0.0.3/32}], open:"
    topology = load_text(TOPOLOGY.replace("open:", acl).rstrip() + nodes).require()
    statuses = [(placed.kind, outcome.status) for placed, outcome in decide_assertions(topology).items()]
    # h1 has no port security, so it can use the address of h2.
    assert sorted(statuses) == [("always", "undecided"), ("never", "broken"), ("never", "holds")]


def request_on(host: str) -> DocumentRequest:
    topology = load_text(f"{TOPOLOGY}hosts: [{host}]").require()
    return DocumentRequest(TopologyDocument(topology=topology))


def test_an_operator_cannot_move_a_controller_by_changing_the_only_host() -> None:
    basis = basis_of("sdn", prepared(request_on("hv1")))
    operator = copy_context()
    operator.run(CALLER.set, Caller("token", Role.OPERATOR))
    operator.run(guarding_controllers, partial(prepare, request_on("hv1")))(basis)
    with pytest.raises(Forbidden, match="admin"):
        operator.run(guarding_controllers, partial(prepare, request_on("hv2")))(basis)


@pytest.mark.parametrize(
    ("old", "new", "is_allowed"),
    [
        ("dpid: 1", "dpid: 2", True),
        ("network: lan", "network: twin", True),
        ("h1: {kind: namespace, bridge: s1", "h1: {kind: namespace, bridge: s2", True),
        (', network: lan, controller: "tcp:127.0.0.1:6653", bridge: s1', "", True),
        ("6653", "6654", False),
        ("s2:", "s3:", False),
    ],
)
def test_what_an_operator_may_change_about_a_controlled_bridge(old: str, new: str, is_allowed: bool) -> None:
    def request_of(text: str) -> DocumentRequest:
        return DocumentRequest(TopologyDocument(topology=load_text(text).require()))

    text = TOPOLOGY.replace("other: {}", "twin: {}").replace(", ip: 10.0.0.1/24", "")
    basis = basis_of("sdn", prepared(request_of(text)))
    operator = copy_context()
    operator.run(CALLER.set, Caller("token", Role.OPERATOR))
    guarded = operator.run(guarding_controllers, partial(prepare, request_of(text.replace(old, new))))
    with nullcontext() if is_allowed else pytest.raises(Forbidden, match="admin"):
        guarded(basis)


def test_a_controller_is_refused_while_any_host_has_an_older_release() -> None:
    with pytest.raises(Conflict, match="hv2"):
        prepared(request_on("hv1"), hosts={"hv2": StoredHost("hv2", "0.9.0")})
