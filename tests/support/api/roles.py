"""The table of all calls of the REST API, with the roles that may make each call."""

from dataclasses import dataclass
from typing import Any

from tests.support.api.served_api import document
from vswitchctl.model.views.tokens import Role

V, O, A = Role.VIEWER, Role.OPERATOR, Role.ADMIN  # noqa: E741 - a table wants short names


@dataclass(frozen=True)
class Ask:
    """A request, who may make it, and how it is answered: to them, and to a viewer of tenant 'red'."""

    path: str
    least: Role
    answer: int = 200
    tenant: int = 403
    body: Any = None


TRACE = {"source": "red1:eth0", "to": "red2:eth0"}
SWITCH = {"commands": [{"command": "ofproto/trace", "arguments": ["br-1", "arp,in_port=1"]}]}
NODE = {"node": {"kind": "namespace", "tenant": "red"}}
VPN_CLIENT = {"key": "kX6rRwN71hLq6kenSF5FDCTPW0P/88NcV7Ct+pqKjA8="}
NIC = {"mac": "52:54:00:00:00:09"}

TABLE = {
    "GET /map": Ask("/map", V, tenant=200),
    "GET /map:ends": Ask("/map:ends?source=red1&to=red2", V, tenant=200),
    "GET /health:objects": Ask("/health:objects", V, tenant=200),
    "GET /topologies/{topology}/acls:users": Ask("/topologies/none/acls:users", V, 404),
    "GET /topologies/{topology}/acls:place": Ask("/topologies/none/acls:place?acl=a&direction=in", V, 404),
    "GET /topologies/{topology}/forwards:rules": Ask("/topologies/none/forwards:rules?router=r&to=a", V, 404),
    "POST /topologies:read": Ask("/topologies:read", V, body={"text": "name: x"}),
    "GET /topologies/{topology}:text": Ask("/topologies/shared:text", V),
    "GET /topologies/{topology}:file": Ask("/topologies/shared:file", O),
    "POST /topologies/{topology}:edit": Ask("/topologies/shared:edit", O, body={"edits": []}),
    "GET /topologies:schema": Ask("/topologies:schema", V),
    "GET /topologies:starter": Ask("/topologies:starter", V),
    "GET /topologies": Ask("/topologies", V, tenant=200),
    "GET /topologies:parts": Ask("/topologies:parts", V),
    "POST /topologies:plan": Ask("/topologies:plan", V, body=document()),
    "POST /topologies/{name}:plan-destroy": Ask("/topologies/shared:plan-destroy", V),
    "GET /topologies/{name}": Ask("/topologies/shared", V, tenant=200),
    "PUT /topologies/{name}": Ask("/topologies/pair", O, 202, body=document()),
    "DELETE /topologies/{name}": Ask("/topologies/none", O, 404),
    "GET /topologies/{name}/acls": Ask("/topologies/shared/acls", V, tenant=200),
    "GET /topologies/{topology}/acls/{name}": Ask("/topologies/shared/acls/red-acl", V, tenant=200),
    "PUT /topologies/{topology}/acls/{name}": Ask(
        "/topologies/shared/acls/new", O, 202, body=[{"direction": "in", "action": "deny"}]
    ),
    "DELETE /topologies/{topology}/acls/{name}": Ask("/topologies/shared/acls/none", O, 404),
    "GET /topologies/{topology}/groups/{name}": Ask("/topologies/shared/groups/red-clients", V, tenant=200),
    "PUT /topologies/{topology}/groups/{name}": Ask(
        "/topologies/shared/groups/new", O, 202, body={"addresses": ["192.0.2.0/24"]}
    ),
    "DELETE /topologies/{topology}/groups/{name}": Ask("/topologies/shared/groups/none", O, 404),
    "PUT /topologies/{topology}/networks/{network}/addresses/{domain}": Ask(
        "/topologies/shared/networks/none/addresses/vm1", O, 404, body={"addresses": ["10.1.0.99"]}
    ),
    "DELETE /topologies/{topology}/networks/{network}/addresses/{domain}": Ask(
        "/topologies/shared/networks/none/addresses/vm1", O, 404
    ),
    "GET /topologies/{topology}/nodes/{name}": Ask("/topologies/shared/nodes/red1", V, tenant=200),
    "PUT /topologies/{topology}/nodes/{name}": Ask("/topologies/shared/nodes/new", O, 202, body=NODE),
    "DELETE /topologies/{topology}/nodes/{name}": Ask("/topologies/shared/nodes/none", O, 404),
    "POST /topologies/{topology}/nodes/{name}:plan": Ask("/topologies/shared/nodes/new:plan", V, body=NODE),
    "POST /topologies/{topology}/nodes/{name}:plan-delete": Ask(
        "/topologies/shared/nodes/none:plan-delete", V, 404
    ),
    "GET /operations/{operation_id}": Ask("/operations/op-1", V),
    "GET /operations/{operation_id}/events": Ask("/operations/op-1/events", V),
    "GET /hosts": Ask("/hosts", V),
    "DELETE /hosts/{name}": Ask("/hosts/hv3", O, 204),
    "GET /bridges": Ask("/bridges", V),
    "GET /ports": Ask("/ports", V, tenant=200),
    "GET /links": Ask("/links", V, tenant=200),
    "GET /tenants": Ask("/tenants", V, tenant=200),
    "GET /flows": Ask("/flows", V, tenant=200),
    "GET /flows/groups": Ask("/flows/groups", V),
    "GET /flows/ports": Ask("/flows/ports", V),
    "GET /stats/switches": Ask("/stats/switches", V),
    "GET /stats/{kind}/{path}": Ask("/stats/desc/1", V),
    "POST /stats/{kind}/{path}": Ask("/stats/flow/1", V, body={"table_id": 0}),
    "PUT /stats/{kind}/{path}": Ask("/stats/flow/1", V, 405),
    "DELETE /stats/{kind}/{path}": Ask("/stats/flowentry/clear/1", V, 405),
    "POST /stats/role": Ask("/stats/role", V, 405, body={"dpid": 1, "role": "MASTER"}),
    "GET /acl-audits:local": Ask("/acl-audits:local?topology=shared&interface=red1:eth0", V),
    "GET /acl-audits/{endpoint}": Ask("/acl-audits/red1", V),
    "DELETE /acl-audits/{endpoint}": Ask("/acl-audits/red1", O),
    "GET /acls": Ask("/acls", V, tenant=200),
    "GET /acls/log": Ask("/acls/log", V, tenant=200),
    "GET /acls/names": Ask("/acls/names", V, tenant=200),
    "POST /trace/lookup": Ask("/trace/lookup", V, body={"topology": "t", "network": "n", "name": "a.test"}),
    "POST /trace": Ask("/trace", V, tenant=200, body=TRACE),
    "POST /trace/switch": Ask("/trace/switch", V, body=SWITCH),
    "GET /hosts:connectivity": Ask("/hosts:connectivity", V),
    "POST /hosts:announce": Ask("/hosts:announce", V, 409, body={"address": "192.0.2.1"}),
    "GET /hosts/{name}/maintenance": Ask("/hosts/hv3/maintenance", V),
    "PUT /hosts/{name}/maintenance": Ask("/hosts/hv3/maintenance", O, 204),
    "DELETE /hosts/{name}/maintenance": Ask("/hosts/hv3/maintenance", O, 204),
    "GET /links/{topology}/{a}/{b}/hold": Ask("/links/shared/a/b/hold", V),
    "PUT /links/{topology}/{a}/{b}/hold": Ask("/links/shared/a/b/hold", O),
    "DELETE /links/{topology}/{a}/{b}/hold": Ask("/links/shared/a/b/hold", O, 204),
    "GET /vpn-clients": Ask("/vpn-clients", V),
    "GET /topologies/{topology}/vpn-clients/{name}/config": Ask("/topologies/shared/vpn-clients/a/config", O),
    "POST /topologies/{topology}/vpn-clients/{name}:plan": Ask(
        "/topologies/none/vpn-clients/a:plan", O, 404, body=VPN_CLIENT
    ),
    "PUT /topologies/{topology}/vpn-clients/{name}": Ask(
        "/topologies/none/vpn-clients/a", O, 404, body=VPN_CLIENT
    ),
    "DELETE /topologies/{topology}/vpn-clients/{name}": Ask("/topologies/none/vpn-clients/a", O, 404),
    "POST /topologies/{topology}/tenants/{tenant}/vpn-key": Ask("/topologies/shared/tenants/a/vpn-key", O),
    "GET /hosts/{name}/liveness": Ask("/hosts/hv3/liveness", V),
    "POST /vms/{domain}/release": Ask("/vms/both/release", O),
    "GET /vms": Ask("/vms", V, tenant=200),
    "GET /vms:networks": Ask("/vms:networks", V),
    "GET /vms:adoptable": Ask("/vms:adoptable", V),
    "GET /vms:adoption": Ask("/vms:adoption?name=nothing", O),
    "GET /vms:discover": Ask("/vms:discover", V),
    "POST /vms/{domain}/nics": Ask("/vms/both/nics", O, 204, body=NIC),
    "POST /vms/{domain}/migration": Ask("/vms/both/migration", O, body={"to": "hv2"}),
    "DELETE /vms/{domain}/migration": Ask("/vms/both/migration", O, 204),
    "POST /evacuation": Ask("/evacuation", O, body={}),
    "DELETE /evacuation": Ask("/evacuation", O, 204),
    "DELETE /vms/{domain}/nics/{mac}": Ask("/vms/both/nics/52:54:00:00:00:01", O, 204),
    "GET /migrations": Ask("/migrations", V, tenant=200),
    "GET /migrations/{migration}": Ask("/migrations/5b7d4c21", V, tenant=200),
    "GET /topologies/{name}:verify": Ask("/topologies/none:verify", V, 404),
    "POST /topologies:validate": Ask("/topologies:validate", V, body=document()),
    "GET /topologies:history": Ask("/topologies:history", V),
    "GET /topologies/{topology}/history": Ask("/topologies/shared/history", V),
    "GET /topologies/{topology}/history/{generation}": Ask("/topologies/shared/history/1", V),
    "GET /topologies/{topology}/history/{generation}/impact": Ask("/topologies/shared/history/1/impact", V),
    "GET /topologies/{topology}/history:traffic": Ask(
        "/topologies/shared/history:traffic?from=outside&to=10.1.0.11", V
    ),
    "POST /topologies/{topology}:confirm": Ask("/topologies/none:confirm", O, 404),
    "POST /topologies/{topology}:rollback": Ask("/topologies/none:rollback?generation=1", O, 404),
    "POST /probes": Ask("/probes", O, body=TRACE),
    "POST /probes:step": Ask("/probes:step", O, 422, body={}),
    "POST /pings": Ask("/pings", O, body={"pairs": [TRACE]}),
    "POST /captures/{endpoint}": Ask("/captures/shared/red1:eth0", O, body={}),
    "POST /captures:stop": Ask("/captures:stop", V, 204, body={"id": "secret"}),
    "GET /trace/live": Ask("/trace/live", V),
    "GET /networks": Ask("/networks", V, tenant=200),
    "GET /topologies/{topology}/networks/{name}": Ask("/topologies/shared/networks/red-lan", V, tenant=200),
    "GET /groups": Ask("/groups", V, tenant=200),
    "GET /nodes": Ask("/nodes", V, tenant=200),
    "GET /interfaces": Ask("/interfaces", V, tenant=200),
    "GET /interfaces:short-names": Ask("/interfaces:short-names", V, tenant=200),
    "GET /portgroups": Ask("/portgroups", V, tenant=200),
    "GET /acls:summary": Ask("/acls:summary", V, tenant=200),
    "GET /routes": Ask("/routes", V, tenant=200),
    "GET /nat": Ask("/nat", V, tenant=200),
    "GET /subnets": Ask("/subnets", V, tenant=200),
    "GET /addresses": Ask("/addresses", V, tenant=200),
    "GET /qos": Ask("/qos", V, tenant=200),
    "GET /topologies/{topology}/qos/{name}": Ask("/topologies/shared/qos/red-gold", V, tenant=200),
    "GET /routers": Ask("/routers", V, tenant=200),
    "GET /topologies/{topology}/routers/{name}": Ask("/topologies/shared/routers/r", V, tenant=200),
    "GET /macs": Ask("/macs", V, tenant=200),
    "GET /connections": Ask("/connections", V, tenant=200),
    "GET /connections/leaving": Ask("/connections/leaving?topology=t&interface=a:b", V),
    "DELETE /connections": Ask("/connections?port=80", O),
    "GET /meters": Ask("/meters", V, tenant=200),
    "GET /queues": Ask("/queues", V),
    "GET /protections": Ask("/protections", V),
    "GET /health": Ask("/health", V, tenant=200),
    "GET /status": Ask("/status", V),
    "GET /doctor": Ask("/doctor", V),
    "GET /doctor:report": Ask("/doctor:report", V),
    "GET /warnings": Ask("/warnings", V),
    "POST /warnings:accept": Ask("/warnings:accept", O, 404, body={"code": "none", "reason": "known"}),
    "POST /warnings:withdraw": Ask("/warnings:withdraw", O, 404, body={"code": "none"}),
    "GET /events:latest": Ask("/events:latest", V),
    "GET /events": Ask("/events?format=json", V),
    "GET /top": Ask("/top", V),
    "GET /traffic": Ask("/traffic", V),
    "GET /topologies/{name}:reachability": Ask("/topologies/none:reachability", V, 404),
    "GET /metrics": Ask("/metrics", V, tenant=200),
    "GET /caller": Ask("/caller", V, tenant=200),
    "GET /tokens": Ask("/tokens", A),
    "POST /tokens": Ask("/tokens", A, 201, body={"role": "viewer"}),
    "DELETE /tokens/{token}": Ask("/tokens/none", A, 404),
    "GET /openapi.json": Ask("/openapi.json", V, tenant=200),
}
