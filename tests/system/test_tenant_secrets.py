"""No reply to a tenant contains a name, a MAC address or an IP address that only another tenant has."""

import json
from collections.abc import Iterator
from random import Random
from typing import Any

import httpx
import pytest

from tests.support.api.memory_service import MemoryService
from tests.support.api.memory_tokens import MemoryTokens
from tests.support.daemon.stack import Stack
from tests.support.daemon.tokens import listen_on_tcp, viewer_client
from tests.support.samples.tenant_site import BRIDGES, NAME, TENANTS, Property, TenantSite, find_words
from tests.support.traffic.pings import ping, until_pinged
from vswitchctl.api.app import create_app
from vswitchctl.api.middleware.access_control import calls_of
from vswitchctl.api.roles import Call
from vswitchctl.diagnostics.tracing.packet import address_of
from vswitchctl.pki.tokens import TokenService

NEED_VMS = {"/api/v1/migrations/{migration}"}
"""These routes find nothing without libvirt, so `tests/unit/api/test_tenant_scope.py` reads their replies."""

SHOW_PEERS = {"/api/v1/connections", "/api/v1/acls/log"}
"""These routes show the addresses with which the tenant's endpoints have really exchanged packets."""

PACKETS = (
    {},
    {"protocol": "any"},
    {"protocol": "tcp", "port": 22},
    {"protocol": "tcp", "port": 80},
    {"protocol": "tcp", "port": 81},
    {"protocol": "udp", "port": 53},
    {"protocol": "udp", "port": 69, "version": 6},
    {"size": 9000},
)

Request = tuple[str, dict[str, Any], dict[str, Any] | None]
"""The path, the query and the body."""


def list_tenant_calls() -> list[Call]:
    app = create_app(MemoryService(), TokenService(MemoryTokens()))
    return [call for call in calls_of(app) if call.access.tenants]


def list_values(site: TenantSite, tenant: str) -> dict[str, list[Any]]:
    """Return values for every parameter, which name the objects of one tenant."""
    owned = site.owned[tenant]
    names = owned.names
    ends = [f"{node}:eth0" for node in names["nodes"]]
    entities = [f"{section}/{name}" for section in names for name in names[section]]
    matches = [f"ipv6,ipv6_dst={ip}" if ":" in ip else f"ip,nw_dst={ip}" for ip in owned.addresses]
    return {
        "topology": [NAME],
        "tenant": [tenant],
        "host": ["."],
        "bridge": list(BRIDGES),
        "network": names["networks"],
        "acl": names["acls"],
        "interface": ends,
        "endpoint": [*names["nodes"], *ends, *owned.macs, *owned.addresses],
        "port": [*ends, 80],
        "entity": entities,
        "mac": owned.macs,
        "address": owned.addresses,
        "domain": names["nodes"],
        "match": matches,
        "packet": matches,
        "has": [*owned.macs, *owned.addresses, *names["nodes"]],
        "table": ["route", "neighbour", "nat_in", "l2_lookup"],
        "rule": [1],
        "cookie": ["0/0"],
        "source": ["desired"],
        "to": [*names["nodes"], *owned.addresses],
        "format": ["ofctl"],
        "structured": [True],
        "fields": ["words,actions"],
        "sort": ["packets"],
        "window": [0.01],
        "limit": [3],
        "cursor": ["none"],
        "after": [0],
        "wait": [0],
        "kind": ["next-hop", "static"],
        "faults": [True],
        "recent": [True],
        "after_change": [True],
        "protocol": ["icmp"],
        "state": ["established"],
        "outcome": ["failed"],
        "migration": ["5b7d4c21"],
    }


def generate_reads(call: Call, site: TenantSite, tenant: str, random: Random) -> Iterator[Request]:
    """Yield requests that name own objects, and then foreign ones."""
    other = random.choice([name for name in TENANTS if name != tenant])
    section = call.path.partition("/{name}")[0].rpartition("/")[2]
    parameters = sorted(call.inputs.parameters)
    for named in (tenant, other):
        values = list_values(site, named)
        assert values.keys() >= set(parameters), f"generate values for {call.path}"
        name = random.choice(site.owned[named].names.get(section, [NAME]))
        path = call.path.format(name=name, topology=NAME, migration=values["migration"][0])
        if named == tenant or name != NAME:
            yield path, {}, None
        if "to" in parameters:  # Both ends are required.
            source = random.choice(site.owned[tenant].names["nodes"])
            yield path, {"source": source, "to": random.choice(values["to"])}, None
        for parameter in random.sample(parameters, len(parameters) // 3):
            yield path, {parameter: random.choice(values[parameter])}, None


def generate_traces(site: TenantSite, tenant: str, random: Random) -> Iterator[Request]:
    """Yield traces to the outside, to each NAT address, to an own endpoint, and to some other places."""
    first, second, *_ = site.owned[tenant].names["nodes"]
    traces = [
        (first, second, {"protocol": "tcp", "port": 22}),
        (second, first, {}),
        (second, "2001:db8::5", {}),
    ]
    traces += [(first, "203.0.113.5", {}), (first, site.owned[tenant].addresses[0], {})]
    for address in site.nat_addresses:
        traces += [(second, address, packet) for packet in (*PACKETS[:2], random.choice(PACKETS[2:]))]
    places = ["255.255.255.255", "ff02::1"]
    for owned in site.owned.values():
        places += [*owned.addresses, *owned.names["nodes"]]
    for place in random.sample(places, 15):
        traces.append((random.choice((first, second)), place, random.choice(PACKETS)))
    for source, to, packet in traces:
        yield "/api/v1/trace", {}, {"source": source, "to": to, **packet}


def find_lookup_leaks(http: httpx.Client, site: TenantSite, tenant: str) -> Iterator[str]:
    """Look up the other tenants' endpoints by each kind of name, and by a name that is nearly theirs."""
    secrets = site.secrets_from(tenant)
    own_node = site.owned[tenant].names["nodes"][0]
    for other in (name for name in TENANTS if name != tenant):
        node = site.owned[other].names["nodes"][0]
        for text in (
            node,
            f"{node}x",
            f"{NAME}/{node}:eth0",
            site.address_of[node],
            site.owned[other].macs[0],
        ):
            requests: list[Request] = [
                ("/interfaces", {"endpoint": text}, None),
                ("/connections", {"interface": text}, None),
                ("/flows", {"port": text}, None),
                ("/map:ends", {"source": text, "to": own_node}, None),
                ("/trace", {}, {"source": text, "to": own_node}),
            ]
            for request in requests:
                path, query, body = request
                reply = http.request("POST" if body else "GET", path, params=query, json=body)
                yield from find_leaks(reply, request, secrets)
                if path != "/map:ends" and reply.status_code != 404:
                    yield f"{request} finds something: {reply.text[:200]}"


def find_leaks(reply: httpx.Response, request: Request, secrets: set[str]) -> Iterator[str]:
    sent = json.dumps(request)
    echoes = find_words(sent)
    addresses = [word for word in echoes if address_of(word)]
    echoes |= Property(addresses=addresses).words()
    for word in (find_words(reply.text) & secrets) - echoes:
        position = reply.text.find(word)
        yield f"{sent} shows {word}: {reply.text[max(0, position - 150) : position + 50]}"


def send_traffic(site: TenantSite) -> set[str]:
    """Fill the connection tables and the logs. Return the NAT addresses at which two tenants have met."""
    for tenant in ("amber", "beige", "coral"):
        first, second, *_ = site.owned[tenant].names["nodes"]
        ping(first, site.address_of[second], "-W", "1")
        ping(first, "203.0.113.5", "-W", "0.2")
    client = site.owned["amber"].names["nodes"][0]
    server = site.owned["coral"].names["nodes"][1]
    until_pinged(client, site.floating_ip_of[server], "the shared router translates between two tenants")
    return {site.floating_ip_of[client], site.floating_ip_of[server]}


@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.soak)])
def test_no_route_shows_a_tenant_what_belongs_to_another(fresh_stack: Stack, tmp_path, seed: int) -> None:
    site = TenantSite(seed)
    random = Random(seed)
    fresh_stack.env["VSWITCHCTL_API_RATE"] = "10000"
    address = listen_on_tcp(fresh_stack)
    file = tmp_path / "site.yaml"
    file.write_text(json.dumps(site.document))
    fresh_stack.apply(file)
    peers = send_traffic(site)
    problems = []
    answered = set()
    verdicts = set()
    calls = list_tenant_calls()
    for tenant in TENANTS:
        secrets = site.secrets_from(tenant)
        with fresh_stack.http() as root:
            assert secrets & find_words(root.get("/interfaces").text)
        with viewer_client(fresh_stack, address, "--tenant", f"{NAME}/{tenant}") as http:
            for hidden in sorted(filter(address_of, secrets - peers)):
                if http.get("/connections", params={"address": hidden}).raise_for_status().json():
                    problems.append(f"{tenant} can guess {hidden} with the filter of the connections")
            problems += [f"{tenant}: {leak}" for leak in find_lookup_leaks(http, site, tenant)]
            for call in calls:
                if call.path == "/api/v1/trace":
                    requests = generate_traces(site, tenant, random)
                else:
                    assert call.inputs.body is None, f"generate bodies for {call.method} {call.path}"
                    requests = generate_reads(call, site, tenant, random)
                hidden = secrets - peers if call.path in SHOW_PEERS else secrets
                for request in requests:
                    path, query, body = request
                    reply = http.request(call.method, http.base_url.join(path), params=query, json=body)
                    if reply.status_code not in (200, 400, 403, 404, 422):
                        problems.append(f"{tenant}: {request} fails with {reply.text}")
                    problems += [f"{tenant}: {leak}" for leak in find_leaks(reply, request, hidden)]
                    if reply.is_success:
                        answered.add(call.path)
                    if reply.is_success and body:
                        verdicts.add(reply.json()["forth"]["verdict"])
    assert not problems, "\n".join(problems)
    assert {call.path for call in calls} - answered == NEED_VMS
    assert verdicts >= {"delivered", "answered", "dropped", "blocked", "rejected"}
