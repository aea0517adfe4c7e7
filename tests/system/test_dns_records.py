"""A network's own DNS records are answered by real dnsmasq processes, and only to its tenant's networks."""

import json
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rrset
import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.dhcp import leased
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

RESOLVER = "127.0.0.77"
PUBLIC = {"A": "192.0.2.80", "AAAA": "2001:db8::80"}
SERVERS = {"web1": "10.1.0.1", "db1": "10.2.0.1", "blue1": "10.3.0.1"}
SITE = f"""
name: named
tenants: [red, blue]
networks:
  web:
    tenant: red
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    gateway: 10.1.0.1
    dhcp: {{resolvers: {RESOLVER}, records: RECORDS}}
  db: {{tenant: red, subnets: 10.2.0.0/24, gateway: 10.2.0.1, dhcp: {{resolvers: {RESOLVER}}}}}
  blue: {{tenant: blue, subnets: 10.3.0.0/24, gateway: 10.3.0.1, dhcp: {{resolvers: {RESOLVER}}}}}
routers:
  edge: {{tenant: red, networks: [web, db, blue], connects: [blue]}}
nodes:
  br0: {{kind: bridge}}
  web1:
    {{kind: namespace, tenant: red, bridge: br0,
     interfaces: {{eth0: {{network: web, ip: [10.1.0.11/24, "fd00:1::11/64"]}}}}}}
  db1: {{kind: namespace, tenant: red, bridge: br0, interfaces: {{eth0: {{network: db, ip: 10.2.0.11/24}}}}}}
  blue1:
    {{kind: namespace, tenant: blue, bridge: br0,
     interfaces: {{eth0: {{network: blue, ip: 10.3.0.11/24, acls: git}}}}}}
acls:
  git: [{{direction: out, action: allow, to: {{dns: [git.example.org, a.apps.example.org]}}}}]
"""


@pytest.fixture(autouse=True)
def public_resolver() -> Iterator[None]:
    """Answer every query for an address with the addresses in PUBLIC. NAME.alias is a CNAME for NAME."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((RESOLVER, 53))

        def serve() -> None:
            while True:
                data, client = server.recvfrom(2048)
                if not data:
                    return
                reply = dns.message.make_response(dns.message.from_wire(data))
                (question,) = reply.question
                kind = question.rdtype.name
                reply.flags |= dns.flags.RA  # dnsmasq caches only the replies of a recursive resolver.
                name = str(question.name)
                if name.endswith(".alias."):
                    name = name.removesuffix("alias.")
                    reply.answer.append(dns.rrset.from_text(question.name, 60, "IN", "CNAME", name))
                if kind in PUBLIC:
                    reply.answer.append(dns.rrset.from_text(name, 60, "IN", kind, PUBLIC[kind]))
                server.sendto(reply.to_wire(), client)

        thread = threading.Thread(target=serve)
        thread.start()
        yield
        server.sendto(b"", (RESOLVER, 53))
        thread.join()


def write(directory: Path, records: dict) -> Path:
    file = directory / "named.yaml"
    file.write_text(SITE.replace("RECORDS", json.dumps(records)))
    return file


def look_up(client: str, name: str, kind: str = "A") -> set[str] | str:
    """Return the answers to one query, which is not repeated, or else the error code."""
    with socket_in(f"/run/netns/{client}", socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.setblocking(False)
        reply = dns.query.udp(dns.message.make_query(name, kind), SERVERS[client], scaled(10), sock=sender)
    if reply.rcode():
        return dns.rcode.to_text(reply.rcode())
    return {str(item) for answer in reply.answer for item in answer}


def service_pids() -> dict[str, str]:
    files = Path("/run/vswitchctl-dhcp").glob("*/dnsmasq.conf")
    return {
        file.read_text().split()[1].rpartition("/")[2]: file.with_name("pid").read_text() for file in files
    }


def interruptions(stack: Stack, file: Path) -> list[str]:
    plan = json.loads(stack.call("plan", str(file), "--json").stdout)
    return [entry["message"] for entry in plan["interruptions"]]


@contextmanager
def steady_lookups() -> Iterator[None]:
    """Look a name up again and again, and fail if a single query goes unanswered."""
    answers = []
    stop = threading.Event()

    def ask() -> None:
        while not stop.wait(0.005):
            answers.append(None)
            answers[-1] = look_up("web1", "web1.web.internal")

    thread = threading.Thread(target=ask)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert answers
    assert all(answer == {"10.1.0.11"} for answer in answers)


def test_records_resolve_for_the_same_tenant_and_router_only(stack: Stack, tmp_path: Path) -> None:
    records = {
        "api": "web1",
        "sql": ["db1:eth0", "10.2.0.99"],
        "*.apps": "web1",
        "git.example.org": "10.1.0.50",
        "*.apps.example.org": "10.1.0.51",
    }
    stack.apply(write(tmp_path, records))
    for client in ("web1", "db1"):
        assert look_up(client, "api.web.internal") == {"10.1.0.11"}
        assert look_up(client, "sql.web.internal") == {"10.2.0.11", "10.2.0.99"}
        assert look_up(client, "a.b.apps.web.internal") == {"10.1.0.11"}
        assert look_up(client, "a.apps.web.internal", "AAAA") == {"fd00:1::11"}
        assert look_up(client, "apps.web.internal") == "NXDOMAIN"
        assert look_up(client, "git.example.org") == {"10.1.0.50"}
        assert look_up(client, "a.apps.example.org") == {"10.1.0.51"}
        assert look_up(client, "git.example.org", "AAAA") == set(), "the public address would bypass it"
        assert look_up(client, "a.apps.example.org", "AAAA") == set()
        for name in ("www.git.example.org", "apps.example.org", "example.org"):
            assert look_up(client, name) == {PUBLIC["A"]}
    assert look_up("web1", "api") == {"10.1.0.11"}
    assert look_up("web1", "11.0.1.10.in-addr.arpa", "PTR") == {"web1.web.internal."}
    assert look_up("blue1", "api.web.internal") == "NXDOMAIN"
    assert look_up("blue1", "git.example.org") == {PUBLIC["A"]}
    assert look_up("blue1", "a.apps.example.org") == {PUBLIC["A"]}


def test_only_a_wildcard_restarts_the_service_and_the_plan_says_so(stack: Stack, tmp_path: Path) -> None:
    stack.apply(write(tmp_path, {}))
    assert leased("web1", tmp_path)["ip"] == "10.1.0.11"
    assert look_up("web1", "git.example.org") == {PUBLIC["A"]}
    pids = service_pids()

    names = {"api": "web1", "git.example.org": "10.1.0.50"}
    assert interruptions(stack, write(tmp_path, names)) == []
    with steady_lookups():
        stack.apply(write(tmp_path, names))
        until(lambda: look_up("web1", "git.example.org") == {"10.1.0.50"}, "the record hides the public name")
    assert service_pids() == pids

    file = write(tmp_path, names | {"*.apps": "web1"})
    announced = [message.partition(". ")[0] for message in interruptions(stack, file)]
    assert sorted(announced) == [
        f"restarts the DHCP and DNS service of network '{name}' for *.apps.web.internal"
        for name in ("db", "web")
    ]
    stack.apply(file)
    assert {name for name, pid in service_pids().items() if pid != pids[name]} == {"web", "db"}
    assert look_up("db1", "x.apps.web.internal") == {"10.1.0.11"}

    stack.apply(write(tmp_path, {}))
    assert look_up("web1", "x.apps.web.internal") == "NXDOMAIN"
    assert look_up("web1", "git.example.org") == {PUBLIC["A"]}


def test_the_lookup_of_a_public_alias_changes_no_record(stack: Stack, tmp_path: Path) -> None:
    stack.apply(write(tmp_path, {"git.example.org": "10.1.0.50", "*.apps.example.org": "10.1.0.50"}))
    for name in ("git.example.org", "a.apps.example.org"):
        for kind, recorded in (("A", {"10.1.0.50"}), ("AAAA", set())):
            assert PUBLIC[kind] in look_up("web1", f"{name}.alias", kind)
            assert look_up("web1", name, kind) == recorded


def test_a_lease_does_not_take_the_name_of_a_record(stack: Stack, tmp_path: Path) -> None:
    stack.apply(write(tmp_path, {}))
    leased("web1", tmp_path)
    file = write(tmp_path, {"web1": "fd00:1::99"})
    (announced,) = interruptions(stack, file)
    assert announced.startswith("restarts the DHCP and DNS service of network 'web' for web1.web.internal")
    stack.apply(file)
    assert look_up("web1", "web1.web.internal") == set(), "the earlier lease has lost the name"
    lease = leased("web1", tmp_path)
    assert (lease["hostname"], lease["domain"], lease["router"]) == ("web1", "web.internal", "10.1.0.1")
    for name in ("web1", "web1.web.internal"):
        assert look_up("web1", name) == set()
        assert look_up("web1", name, "AAAA") == {"fd00:1::99"}


def test_a_full_dns_name_resolves_unless_it_is_taken_or_foreign(stack: Stack, tmp_path: Path) -> None:
    expected = {
        "n.web.internal": "10.1.0.20",
        "M.k8s.web.internal": "10.1.0.21",
        "web1.web.internal": "10.1.0.11",
        "a.apps.web.internal": "10.1.0.50",
        "example.org": PUBLIC["A"],
    }
    nodes = "nodes:\n"
    for number, name in enumerate(expected, 20):
        interfaces = {"eth0": {"network": "web", "ip": f"10.1.0.{number}/24"}}
        nodes += f"  {name}: {{kind: namespace, tenant: red, bridge: br0, interfaces: {interfaces}}}\n"
    file = write(tmp_path, {"*.apps": "10.1.0.50"})
    file.write_text(file.read_text().replace("nodes:\n", nodes))
    stack.apply(file)
    leased("n.web.internal", tmp_path)
    for client in ("web1", "db1"):
        for name, address in expected.items():
            assert look_up(client, name) == {address}
        assert look_up(client, "20.0.1.10.in-addr.arpa", "PTR") == {"n.web.internal."}
        assert look_up(client, "n-web-internal.web.internal") == {"10.1.0.20"}
