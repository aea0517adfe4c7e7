"""Every operation of the OpenAPI document, called as schemathesis makes calls up from it, writes too.

Behind the API is a service in memory with something of everything; tests/system/test_schema.py asks a daemon.
"""

from collections.abc import Iterator
from copy import deepcopy
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import HealthCheck, Phase, example, given, settings

from tests.support.api.schema_calls import Asker, Made, operations
from tests.support.api.served_api import Served, new_app, served_api
from vswitchctl.api.examples import EXAMPLES, NAME
from vswitchctl.api.fan_out import Alone
from vswitchctl.api.routes import probe
from vswitchctl.model.views.acls import AclLogLine, AclRuleView
from vswitchctl.model.views.connections import ConnectionView, MacView, MeterView, QueueView
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.flows import FlowView
from vswitchctl.model.views.migrations import MigrationView
from vswitchctl.model.views.probe import PortReport
from vswitchctl.model.views.top import TopView
from vswitchctl.model.views.trace import DroppedPacket, TraceView
from vswitchctl.model.views.verify import VerifyView
from vswitchctl.model.views.vms import LibvirtNetworkView, VmView

EXAMPLES_EACH = 30
"""Calls of an operation: some ten seconds for all of them."""

DOCUMENT = new_app().openapi()
CALLS = {operation: method for method, operation in operations(DOCUMENT)}

KNOWN = {
    "topologies": [NAME],
    "history": [1, 2],
    "acls": ["web", "spare"],
    "acl-audits": ["web1"],
    "groups": ["clients", "unused"],
    "networks": ["red-web"],
    "nodes": ["web1", "web2"],
    "links": [NAME],
    "a": ["br-a"],
    "b": ["br-b"],
    "captures": ["web1:eth0"],
    "interface": ["web1:eth0"],
    "qos": ["gold"],
    "routers": ["red"],
    "router": ["red"],
    "acl": ["web"],
    "direction": ["in"],
    "operations": ["op-1"],
    "vms": ["web"],
    "addresses": ["joined"],
    "nics": ["52:54:00:aa:00:01"],
    "hosts": ["hv3", "hv1"],
    "tokens": ["ci"],
    "migrations": [EXAMPLES["MigrationView"]["id"]],
    "topology": [NAME],
    "generation": [1, 2],
    "tenant": ["red", f"{NAME}/red"],
    "bridge": ["br-web"],
    "table": ["acl_to", "l2_lookup,100"],
    "fields": ["table,match,packets", "words"],
    "format": ["json", "ndjson", "ofctl", "sse"],
    "sort": ["packets", "table", "none"],
    "limit": [1],
    "accept": ["lan-cut-off"],
    "kind": ["drift", "operation.done"],
    "from": ["web1:eth0"],
    "source": ["client:eth0"],
    "to": ["client:eth0"],
    "name": ["default"],
}

WEB1 = EXAMPLES["NodeDocument"] | {"links": [{"ends": ["web1:eth0", "br-web"]}]}

BODIES = {
    "apply_topology": [EXAMPLES["TopologyDocument"]],
    "plan_topology": [EXAMPLES["TopologyDocument"]],
    "validate_topology": [EXAMPLES["Draft"]],
    "edit_topology_file": [{"edits": EXAMPLES["FileEdits"]["edits"]}],
    "put_acl": [[EXAMPLES["Rule"]], []],
    "put_group": [EXAMPLES["Group"]],
    "put_vm_addresses": [{"addresses": ["10.1.0.99"]}],
    "put_node": [EXAMPLES["NodeDocument"]],
    "plan_node": [WEB1, EXAMPLES["NodeDocument"]],
    "trace_packet": [EXAMPLES["TraceRequest"]],
    "send_probe": [EXAMPLES["TraceRequest"]],
    "take_probe_step": [EXAMPLES["ProbeStep"]],
    "announce_address": [{"address": "192.0.2.9"}],
    "accept_warning": [EXAMPLES["AcceptRequest"]],
    "withdraw_acceptance": [EXAMPLES["WarningSelection"]],
    "attach_nic": [EXAMPLES["NicRequest"]],
    "create_token": [{"name": "ci", "role": "viewer"}, {"name": "red", "role": "viewer", "tenant": "red"}],
}


@pytest.fixture(scope="module")
def asker() -> Iterator[Asker]:
    # Only a member can announce its address or ask for a probe's step, so the caller is taken for one.
    members = SimpleNamespace(
        accept_announcement=lambda *_: None, closed_ports=lambda _: {}, record=lambda: None
    )
    member = SimpleNamespace(name="host hv2", host="hv2")
    with (
        served_api() as served,
        patch.object(Alone, "members", members),
        patch.object(probe, "caller_of", return_value=member),
    ):
        fill(served)
        yield Asker(DOCUMENT, served.http, KNOWN, BODIES)


def fill(served: Served) -> None:
    """Something of everything that is shown."""

    def one(view: type[Any]) -> Any:
        return view.model_validate(EXAMPLES[view.__name__])

    service = served.service
    service.flow_views = {"br-web": (one(FlowView),) * 3}
    service.rule_views = (one(AclRuleView),)
    service.log_lines = (one(AclLogLine),)
    service.vm_views = (one(VmView),)
    service.network_views = (one(LibvirtNetworkView),)
    service.mac_views = (one(MacView),)
    service.connection_views = (one(ConnectionView),) * 2
    service.meter_views = (one(MeterView),)
    service.queue_views = (one(QueueView),)
    service.migration_views = (one(MigrationView),)
    clock = FindingView(area="daemon", check="clock", level="warning", found="no NTP", remedy="start it")
    service.findings = (one(FindingView), clock)
    service.top_views = (one(TopView),)
    service.trace_views["client:eth0"] = one(TraceView)
    service.probes.local = SimpleNamespace(run=lambda _: one(PortReport))
    service.verify_views[NAME] = one(VerifyView)
    service.dropped = [(one(DroppedPacket),)] if "DroppedPacket" in EXAMPLES else ()


def restore(asker: Asker) -> None:
    """What the case before has changed or removed."""
    url = f"http://api/api/v1/topologies/{NAME}"
    query = {"wait": 30, "confirm": 600}
    document = deepcopy(EXAMPLES["TopologyDocument"])
    document["topology"]["networks"]["red-web"] |= {"libvirt": True, "addresses": {"joined": "10.1.0.98"}}
    document["topology"]["groups"]["unused"] = {"addresses": ["192.0.2.0/24"]}
    document["topology"]["acls"]["spare"] = [{"direction": "in", "action": "deny"}]
    assert asker.http.put(url, params=query, json=document).status_code == 200


@pytest.mark.full  # It is too slow for the other tiers.
@pytest.mark.parametrize("operation", CALLS)
def test_every_answer_is_one_that_the_document_has(asker: Asker, operation: str) -> None:
    restore(asker)
    if operation == "withdraw_acceptance":
        assert asker.ask(asker.plain("accept_warning")).status_code == 200

    # Derandomized: the same calls each time, so that what fails here fails everywhere.
    @settings(
        max_examples=EXAMPLES_EACH, derandomize=True, database=None, deadline=None,
        suppress_health_check=list(HealthCheck), phases=[Phase.explicit, Phase.generate],
    )  # fmt: skip
    @given(asker.cases(operation))
    @example(asker.plain(operation))
    def answers(made: Made) -> None:
        if CALLS[operation] != "get":
            restore(asker)
        answer = asker.ask(made)
        seen.add(answer.status_code)
        asker.check(made, answer)

    seen: set[int] = set()
    answers()
    # A test that only ever meets errors would prove little.
    assert seen & {200, 201, 202, 204}, seen
