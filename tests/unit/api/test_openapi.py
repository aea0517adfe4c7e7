"""The OpenAPI document: every call has a name, says all that it answers, and shows an example of it."""

import json
from collections.abc import Iterator
from typing import Any

import jsonschema
import pytest

from tests.support.api.served_api import new_app
from vswitchctl.api.examples import EXAMPLES
from vswitchctl.api.openapi import TAGS

OPERATIONS = {
    "get_map": "GET /map",
    "get_trace_ends": "GET /map:ends",
    "get_object_health": "GET /health:objects",
    "list_acl_users": "GET /topologies/{topology}/acls:users",
    "get_rule_place": "GET /topologies/{topology}/acls:place",
    "get_forward_rules": "GET /topologies/{topology}/forwards:rules",
    "get_caller": "GET /caller",
    "read_topology_text": "POST /topologies:read",
    "get_topology_text": "GET /topologies/{topology}:text",
    "get_topology_file": "GET /topologies/{topology}:file",
    "edit_topology_file": "POST /topologies/{topology}:edit",
    "get_starter_file": "GET /topologies:starter",
    "get_topology_schema": "GET /topologies:schema",
    "list_topologies": "GET /topologies",
    "list_topology_parts": "GET /topologies:parts",
    "validate_topology": "POST /topologies:validate",
    "plan_topology": "POST /topologies:plan",
    "get_topology": "GET /topologies/{name}",
    "apply_topology": "PUT /topologies/{name}",
    "destroy_topology": "DELETE /topologies/{name}",
    "plan_destroy": "POST /topologies/{name}:plan-destroy",
    "list_latest_changes": "GET /topologies:history",
    "list_history": "GET /topologies/{topology}/history",
    "get_generation": "GET /topologies/{topology}/history/{generation}",
    "get_generation_impact": "GET /topologies/{topology}/history/{generation}/impact",
    "get_traffic_history": "GET /topologies/{topology}/history:traffic",
    "confirm_topology": "POST /topologies/{topology}:confirm",
    "rollback_topology": "POST /topologies/{topology}:rollback",
    "get_operation": "GET /operations/{operation_id}",
    "follow_operation": "GET /operations/{operation_id}/events",
    "get_node": "GET /topologies/{topology}/nodes/{name}",
    "put_node": "PUT /topologies/{topology}/nodes/{name}",
    "delete_node": "DELETE /topologies/{topology}/nodes/{name}",
    "plan_node": "POST /topologies/{topology}/nodes/{name}:plan",
    "plan_delete_node": "POST /topologies/{topology}/nodes/{name}:plan-delete",
    "list_hosts": "GET /hosts",
    "list_bridges": "GET /bridges",
    "list_ports": "GET /ports",
    "list_links": "GET /links",
    "list_tenants": "GET /tenants",
    "list_networks": "GET /networks",
    "get_network": "GET /topologies/{topology}/networks/{name}",
    "list_routers": "GET /routers",
    "get_router": "GET /topologies/{topology}/routers/{name}",
    "list_nodes": "GET /nodes",
    "list_interfaces": "GET /interfaces",
    "list_short_names": "GET /interfaces:short-names",
    "list_portgroups": "GET /portgroups",
    "list_acl_summaries": "GET /acls:summary",
    "list_routes": "GET /routes",
    "list_nat": "GET /nat",
    "list_subnets": "GET /subnets",
    "list_addresses": "GET /addresses",
    "list_qos": "GET /qos",
    "get_qos": "GET /topologies/{topology}/qos/{name}",
    "list_groups": "GET /groups",
    "get_group": "GET /topologies/{topology}/groups/{name}",
    "put_group": "PUT /topologies/{topology}/groups/{name}",
    "delete_group": "DELETE /topologies/{topology}/groups/{name}",
    "list_acls": "GET /acls",
    "get_local_acl_audit": "GET /acl-audits:local",
    "get_acl_audit": "GET /acl-audits/{endpoint}",
    "clear_acl_audit": "DELETE /acl-audits/{endpoint}",
    "list_acl_log": "GET /acls/log",
    "list_topology_acls": "GET /topologies/{name}/acls",
    "get_acl": "GET /topologies/{topology}/acls/{name}",
    "put_acl": "PUT /topologies/{topology}/acls/{name}",
    "delete_acl": "DELETE /topologies/{topology}/acls/{name}",
    "list_flows": "GET /flows",
    "list_flow_groups": "GET /flows/groups",
    "list_port_counters": "GET /flows/ports",
    "trace_packet": "POST /trace",
    "send_probe": "POST /probes",
    "take_probe_step": "POST /probes:step",
    "send_pings": "POST /pings",
    "capture_packets": "POST /captures/{endpoint}",
    "stop_capture": "POST /captures:stop",
    "ask_switch": "POST /trace/switch",
    "look_up_name": "POST /trace/lookup",
    "list_learned_addresses": "GET /acls/names",
    "put_vm_addresses": "PUT /topologies/{topology}/networks/{network}/addresses/{domain}",
    "delete_vm_addresses": "DELETE /topologies/{topology}/networks/{network}/addresses/{domain}",
    "list_vms": "GET /vms",
    "list_libvirt_networks": "GET /vms:networks",
    "list_adoptable_networks": "GET /vms:adoptable",
    "get_adoption_file": "GET /vms:adoption",
    "discover_topology": "GET /vms:discover",
    "list_migrations": "GET /migrations",
    "get_migration": "GET /migrations/{migration}",
    "list_macs": "GET /macs",
    "list_connections": "GET /connections",
    "get_leaving_connections": "GET /connections/leaving",
    "flush_connections": "DELETE /connections",
    "list_meters": "GET /meters",
    "list_queues": "GET /queues",
    "list_protections": "GET /protections",
    "list_health": "GET /health",
    "get_status": "GET /status",
    "list_doctor": "GET /doctor",
    "get_warnings": "GET /warnings",
    "accept_warning": "POST /warnings:accept",
    "withdraw_acceptance": "POST /warnings:withdraw",
    "get_host_report": "GET /doctor:report",
    "list_top": "GET /top",
    "list_traffic": "GET /traffic",
    "get_reachability": "GET /topologies/{name}:reachability",
    "list_tokens": "GET /tokens",
    "create_token": "POST /tokens",
    "forget_host": "DELETE /hosts/{name}",
    "revoke_token": "DELETE /tokens/{token}",
    "verify_topology": "GET /topologies/{name}:verify",
    "follow_dropped_packets": "GET /trace/live",
    "list_latest_events": "GET /events:latest",
    "follow_events": "GET /events",
    "scrape_metrics": "GET /metrics",
    "attach_nic": "POST /vms/{domain}/nics",
    "detach_nic": "DELETE /vms/{domain}/nics/{mac}",
    "release_vm": "POST /vms/{domain}/release",
    "get_connectivity": "GET /hosts:connectivity",
    "announce_address": "POST /hosts:announce",
    "get_maintenance": "GET /hosts/{name}/maintenance",
    "begin_maintenance": "PUT /hosts/{name}/maintenance",
    "end_maintenance": "DELETE /hosts/{name}/maintenance",
    "get_link_hold": "GET /links/{topology}/{a}/{b}/hold",
    "hold_link": "PUT /links/{topology}/{a}/{b}/hold",
    "release_link": "DELETE /links/{topology}/{a}/{b}/hold",
    "list_vpn_clients": "GET /vpn-clients",
    "get_vpn_config": "GET /topologies/{topology}/vpn-clients/{name}/config",
    "plan_vpn_client": "POST /topologies/{topology}/vpn-clients/{name}:plan",
    "put_vpn_client": "PUT /topologies/{topology}/vpn-clients/{name}",
    "delete_vpn_client": "DELETE /topologies/{topology}/vpn-clients/{name}",
    "replace_vpn_key": "POST /topologies/{topology}/tenants/{tenant}/vpn-key",
    "get_liveness": "GET /hosts/{name}/liveness",
    "migrate_vm": "POST /vms/{domain}/migration",
    "abort_migration": "DELETE /vms/{domain}/migration",
    "evacuate_host": "POST /evacuation",
    "abort_evacuation": "DELETE /evacuation",
}
"""Clients are generated from these names: they stay."""

SILENT = {
    "begin_maintenance",
    "end_maintenance",
    "release_link",
    "get_topology_schema",
    *("follow_operation", "follow_dropped_packets", "scrape_metrics", "get_topology_text"),
    *("attach_nic", "detach_nic", "revoke_token", "abort_migration", "abort_evacuation"),
    "stop_capture",
    *("forget_host", "announce_address"),
}
"""Calls without an answer to show: streams, text, and 204."""


@pytest.fixture(scope="module")
def schema() -> dict[str, Any]:
    found: dict[str, Any] = new_app().openapi()
    return found


def calls(schema: dict[str, Any]) -> Iterator[tuple[str, str, dict[str, Any]]]:
    for path, methods in schema["paths"].items():
        for method, operation in methods.items():
            yield path.removeprefix("/api/v1"), method, operation


def test_every_call_has_its_name(schema: dict[str, Any]) -> None:
    found = {call["operationId"]: f"{method.upper()} {path}" for path, method, call in calls(schema)}
    assert found == OPERATIONS


def test_every_call_says_what_it_does_and_what_can_go_wrong(schema: dict[str, Any]) -> None:
    assert schema["openapi"].startswith("3.1")
    assert json.loads(json.dumps(schema)) == schema
    assert {tag["name"]: tag["description"] for tag in schema["tags"]} == TAGS
    for path, method, call in calls(schema):
        assert call["description"], path
        assert set(call["tags"]) <= set(TAGS), path
        answers = call["responses"]
        assert list(answers["default"]["content"]) == ["application/problem+json"]
        assert {"400", "422", "503"} <= set(answers), path
        if "{" in path:
            assert "404" in answers, path
        if method in ("put", "delete") and path.startswith("/topologies"):
            assert {"200", "202", "409", "412", "502"} <= set(answers), path
            headers = {p["name"].lower() for p in call["parameters"] if p["in"] == "header"}
            assert {"if-match", "idempotency-key"} <= headers, path


def test_every_list_says_that_it_has_pages_and_lines(schema: dict[str, Any]) -> None:
    lists = [call for _, _, call in calls(schema) if call["operationId"].startswith("list_")]
    for call in lists:
        names = {parameter["name"] for parameter in call["parameters"]}
        assert {"limit", "cursor"} <= names, call["operationId"]
        ok = call["responses"]["200"]
        assert "Link" in ok["headers"]
        assert ok["content"]["application/json"]["schema"]["type"] == "array"
        item = ok["content"]["application/json"]["schema"]["items"]
        assert ok["content"]["application/x-ndjson"]["schema"] == item
    with_topology = [call for call in lists if "topology" in {p["name"] for p in call["parameters"]}]
    assert {call["operationId"] for call in lists} - {call["operationId"] for call in with_topology} == {
        "list_topologies",
        "list_topology_acls",
        "list_hosts",
        "list_tokens",
        "list_adoptable_networks",
    }


def test_the_names_of_replies_are_the_same_with_every_python(schema: dict[str, Any]) -> None:
    assert {"ContentTooLarge", "UnprocessableContent"} <= schema["components"]["responses"].keys()


def test_names_of_schemas_lead_somewhere(schema: dict[str, Any]) -> None:
    text = json.dumps(schema)
    for part in ("schemas", "responses"):
        named = {found.partition('"')[0] for found in text.split(f'"#/components/{part}/')[1:]}
        assert named and named <= set(schema["components"][part])


def test_bodies_and_answers_have_examples(schema: dict[str, Any]) -> None:
    for path, _, call in calls(schema):
        if call["operationId"] in SILENT:
            continue
        body = call.get("requestBody", {}).get("content", {}).get("application/json")
        assert body is None or "example" in body, path
        answers = call["responses"]
        content = (answers.get("200") or answers["201"])["content"]
        assert "example" in (content.get("application/json") or content["application/x-ndjson"]), path


def test_every_example_fits_its_schema(schema: dict[str, Any]) -> None:
    components = {"components": schema["components"]}
    known = {name.partition("-")[0] for name in schema["components"]["schemas"]}
    assert set(EXAMPLES) <= known
    for name, one in schema["components"]["schemas"].items():
        for example in one.get("examples", ()):
            jsonschema.validate(example, {**components, "$ref": f"#/components/schemas/{name}"})
