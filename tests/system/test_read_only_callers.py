"""A viewer cannot make the daemon connect anywhere, and a tenant reads no names of other tenants."""

import json
import re
import select
import socket
from functools import partial
from itertools import groupby

import httpx
import pytest

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.tokens import listen_on_tcp, viewer_client
from tests.support.scenarios.nat import outside
from tests.support.traffic.pings import ping
from tests.support.waiting import until

stack = fresh_stack

TOPOLOGY = """
name: shared
tenants: {red: {}, blue: {}, site: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  lan: {tenant: blue, subnets: [10.2.0.0/24], gateway: 10.2.0.1}
  transit: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  red: {tenant: red, networks: [web], outside: transit, nat: 198.51.100.10,
        routes: [{to: default, via: 198.51.100.1}], floating: {198.51.100.11: ro-red}}
  blue: {tenant: blue, networks: [lan], outside: transit, nat: 198.51.100.20,
         routes: [{to: default, via: 198.51.100.1}], forwards: [{port: 80, to: ro-blue}]}
groups: {blues: {members: ["ro-blue:eth0"]}}
acls:
  web: [{direction: in, action: allow, protocol: tcp, ports: 80}]
  lan: [{direction: in, action: allow, from: {group: blues}}]
nodes:
  ro-br: {kind: bridge}
  wan-out: {kind: uplink, bridge: ro-br, interface: wan-out, network: transit}
  ro-red: {kind: namespace, tenant: red, bridge: ro-br,
           interfaces: {eth0: {network: web, ip: auto, acls: web}}}
  ro-blue: {kind: namespace, tenant: blue, bridge: ro-br,
            interfaces: {eth0: {network: lan, ip: auto, acls: lan}}}
"""

BEHIND_THE_HOST = """
name: shared
tenants: {red: {}, blue: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  lan: {tenant: blue, subnets: [10.2.0.0/24], gateway: 10.2.0.1}
routers:
  red: {tenant: red, networks: [web], through_host: true}
  blue: {tenant: blue, networks: [lan], through_host: true, floating: {192.0.2.9: ro-blue}}
acls:
  lan: [{direction: in, action: allow, protocol: tcp, ports: 80}]
nodes:
  ro-br: {kind: bridge}
  ro-red: {kind: namespace, tenant: red, bridge: ro-br, interfaces: {eth0: {network: web, ip: auto}}}
  ro-blue: {kind: namespace, tenant: blue, bridge: ro-br,
            interfaces: {eth0: {network: lan, ip: auto, acls: lan}}}
"""

AMONG_OTHERS = """
name: shared
tenants: {red: {}, blue: {}, site: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], dhcp: true}
  db: {tenant: red, subnets: [10.3.0.0/24], gateway: 10.3.0.1}
  lan: {tenant: blue, subnets: [10.77.0.0/24], gateway: 10.77.0.1}
  far: {tenant: blue, subnets: [10.77.1.0/24, "fd77::/64"], gateway: [10.77.1.1, "fd77::1"]}
  transit: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.77}
routers:
  red: {tenant: red, networks: [web], through_host: true}
  blue: {tenant: blue, networks: [far], through_host: true, forwards: [{port: 7777, to: ro-far}]}
  both: {tenant: red, networks: [db, lan], connects: [blue], outside: transit, nat: 198.51.100.10,
         routes: [{to: default, via: 198.51.100.1}], forwards: [{port: 80, to: ro-blue}]}
acls:
  web:
    - {direction: out, action: allow, protocol: tcp, ports: [80, 443], to: outside}
    - {direction: out, action: allow, protocol: udp, to: outside}
    - {direction: out, action: allow, protocol: tcp, ports: 22, to: {dns: example.org}}
    - {direction: out, action: allow, protocol: tcp, ports: 25, to: {cidr: 192.0.2.0/25}}
    - {direction: in, action: allow}
  db: [{direction: out, action: deny, to: {network: lan}}, {direction: out, action: allow}]
nodes:
  ro-br: {kind: bridge}
  wan-out: {kind: uplink, bridge: ro-br, interface: wan-out, network: transit}
  ro-red: {kind: namespace, tenant: red, bridge: ro-br,
           interfaces: {eth0: {network: web, ip: auto, acls: web}}}
  ro-db: {kind: namespace, tenant: red, bridge: ro-br, interfaces: {eth0: {network: db, ip: auto, acls: db}}}
  ro-blue: {kind: namespace, tenant: blue, bridge: ro-br,
            interfaces: {eth0: {network: lan, ip: 10.77.0.2/24}}}
  ro-far: {kind: namespace, tenant: blue, bridge: ro-br, interfaces: {eth0: {network: far, ip: auto}}}
"""

FOREIGN = r"10\.7[678]\.\d|fd7[67]::|203\.0\.113\.|198\.51\.100\.(?:77|0/)|0xc633644d|_dst=7777"
"""The addresses of the host and of the other tenants, the gaps beside them, and a gateway as a number."""


@pytest.fixture
def client(stack, tmp_path):
    """Yield a function that returns an API client with a new viewer token."""
    address = listen_on_tcp(stack)
    with outside():
        (tmp_path / "shared.yaml").write_text(TOPOLOGY)
        stack.apply(tmp_path / "shared.yaml")
        yield partial(viewer_client, stack, address)
        stack.cli("destroy", "shared", "--yes")


@pytest.fixture
def default_route():
    """Give the host a default route that leads nowhere, because an exit host needs one."""
    run("ip", "link", "add", "way-out", "up", "type", "veth", "peer", "name", "dead-end")
    run("ip", "link", "set", "dead-end", "up")
    run("ip", "address", "add", "203.0.113.10/24", "dev", "way-out")
    run("ip", "route", "add", "default", "via", "203.0.113.1")
    yield
    run("ip", "link", "delete", "way-out")


def quote_foreign(text: str) -> list[str]:
    return [text[max(0, found.start() - 200) : found.end()] for found in re.finditer(FOREIGN, text)]


def plan(http: httpx.Client, text: str):
    reply = http.post(
        "/topologies:plan?flows=true", content=text, headers={"Content-Type": "application/yaml"}
    )
    assert reply.status_code == 200, reply.json()["findings"]
    return reply.json()


def test_a_viewer_gets_the_same_plan_but_no_connection_to_a_new_switch(stack, client) -> None:
    added = (
        TOPOLOGY
        + "  ro-new: {kind: namespace, tenant: red, bridge: ro-br, interfaces: {eth0: {network: web}}}\n"
    )
    with client() as viewer, stack.http() as root, socket.create_server(("127.0.0.1", 0)) as listener:
        planned = plan(viewer, added)
        assert planned == plan(root, added)
        names = [change["name"] for change in planned["changes"] if change["action"] == "add"]
        tables = re.findall(r"ro-br (classify|port_security|l2_lookup|output),", " ".join(names))
        assert [table for table, _ in groupby(tables)] == ["classify", "port_security", "l2_lookup", "output"]
        port = listener.getsockname()[1]
        switch = (
            f"{{kind: bridge, host: hv1, ovsdb: 'tcp:127.0.0.1:{port}', openflow: 'tcp:127.0.0.1:{port}'}}"
        )
        text = f"name: far\nhosts: {{hv1: {{address: 192.0.2.1}}}}\nnodes:\n  tor: {switch}\n"
        assert "only for an operator" in json.dumps(plan(viewer, text))
        assert not select.select([listener], [], [], 0)[0]


def test_a_tenant_reads_its_own_objects_and_no_foreign_names(client) -> None:
    lists = ("topologies", "topologies/shared", "map", "networks", "routers", "nodes", "interfaces", "ports")
    with client("--tenant", "red") as tenant:
        replies = {
            path: tenant.get(f"/{path}")
            for path in (*lists, "tenants", "links", "acls:summary", "groups", "flows", "health", "nat")
        }
        replies["trace"] = tenant.post("/trace", json={"source": "ro-red", "to": "198.51.100.1"})
    for path, reply in replies.items():
        assert reply.status_code == 200, (path, reply.text)
        for name in ("blue", "transit", "wan-out"):
            assert not re.findall(f".{{0,60}}{name}.{{0,20}}", reply.text), path
    assert replies["trace"].json()["back"]["reached"] == ["ro-red:eth0"]
    assert "198.51.100.2" not in replies["trace"].text
    for path in ("topologies/shared", "map", "routers", "nodes", "interfaces", "ports", "links", "flows"):
        assert "ro-red" in replies[path].text, path


def test_a_tenant_reads_its_objects_that_are_named_like_foreign_ones(stack, client, tmp_path) -> None:
    text = TOPOLOGY.replace(
        "{eth0: {network: web, ip: auto, acls: web", "{wan-out: {network: web, ip: auto, acls: transit"
    )
    text = text.replace("web: [{direction: in,", "transit: [{direction: out, action: allow}, {direction: in,")
    file = tmp_path / "clashing.yaml"
    file.write_text(text)
    stack.apply(file)
    with client("--tenant", "red") as tenant:
        (interface,) = tenant.get("/interfaces").json()
        words = " ".join(flow["words"] for flow in tenant.get("/flows").json())
        trace = tenant.post("/trace", json={"source": "ro-red", "to": "198.51.100.1"})
    assert (interface["name"], interface["acls"]) == ("ro-red:wan-out", ["transit"])
    assert trace.json()["delivered"]
    assert "198.51.100.11" in trace.json()["sentence"]
    for reply in (words, trace.text):
        assert "ro-red:wan-out" in reply
        assert re.search("ACLs? transit", reply)
        assert not re.findall("network transit|(?<!ro-red:)wan-out", reply)


@pytest.mark.usefixtures("default_route")
def test_a_tenant_cannot_trace_through_the_exit_host_into_a_foreign_router(stack, client, tmp_path) -> None:
    file = tmp_path / "behind.yaml"
    file.write_text(BEHIND_THE_HOST)
    stack.apply(file)
    with client("--tenant", "red") as tenant, stack.http() as root:
        for port, is_allowed in ((80, True), (22, False)):
            request = {"source": "ro-red", "to": "192.0.2.9", "protocol": "tcp", "port": port}
            view = root.post("/trace", json=request).json()
            assert "to router blue" in view["sentence"]
            assert view["delivered"] == is_allowed
            refusal = tenant.post("/trace", json=request)
            assert refusal.status_code == 403
            assert "blue" not in refusal.text
        assert tenant.post("/trace", json={"source": "ro-red", "to": "192.0.2.10"}).status_code == 200


@pytest.mark.usefixtures("default_route")
def test_a_tenant_reads_no_address_of_the_host_or_of_another_tenant(stack, client, tmp_path) -> None:
    file = tmp_path / "among.yaml"
    file.write_text(AMONG_OTHERS)
    stack.apply(file)
    with client("--tenant", "red") as tenant, stack.http() as root:
        routes = root.get(root.base_url.join("/openapi.json")).json()["paths"]
        paths = [path.removeprefix("/api/v1") for path in routes if "get" in routes[path]]
        paths = [re.sub(r"^/topologies/{\w+}", "/topologies/shared", path) for path in paths]
        paths += ["/flows?source=desired&structured=true", "/flows?format=ofctl"]
        paths.remove("/map:ends")
        paths += ["/map:ends?source=ro-red&to=ro-db", "/map:ends?source=ro-red&to=ro-blue"]
        for path in paths:
            if "{" not in path:
                reply = tenant.get(path)
                assert reply.status_code in (200, 403, 404), (path, reply.text)
                assert not quote_foreign(reply.text), path
        assert re.search(FOREIGN, root.get("/flows?tenant=red").text)
        own_flows = tenant.get("/flows").text
        assert not re.findall(r"blue|(?<!red-)transit|wan-out|network lan", own_flows)
        for own in ("192.0.2.0/25", "nat(src=198.51.100.10", "10.1.0.0/24", "fd00:1::/64", "10.3.0.0/24"):
            assert own in own_flows

        def list_hit_flows(http: httpx.Client, address: str) -> list[tuple[str, int, str]]:
            query = {"acl": "web", "packet": f"udp,udp_dst=9,nw_dst={address}"}
            return [
                (flow["table"], flow["priority"], flow["match"])
                for flow in http.get("/flows", params=query).json()
            ]

        assert list_hit_flows(root, "10.77.1.9") != list_hit_flows(root, "10.78.1.9")
        assert list_hit_flows(tenant, "10.77.1.9") == list_hit_flows(tenant, "10.78.1.9") != []

        for source, to, port, is_delivered in (
            ("ro-red", "10.78.1.9", 80, True),
            ("ro-red", "10.77.1.9", 22, False),
            ("ro-red", "203.0.113.10", 80, False),
            ("ro-db", "10.77.0.99", 80, False),
            ("ro-db", "10.77.0.2", 80, False),
            ("ro-db", "192.0.2.200", 80, True),
        ):
            reply = tenant.post("/trace", json={"source": source, "to": to, "protocol": "tcp", "port": port})
            assert reply.status_code == 200, (to, reply.text)
            assert (reply.json()["forth"]["verdict"] == "delivered") == is_delivered, reply.json()["sentence"]
            assert not quote_foreign(reply.text.replace(to, "")), to
            assert "address of the exit host" not in reply.text
            assert not re.findall(r"blue|(?<!red-)transit|wan-out|network lan", reply.text), to
        isolated = tenant.post("/trace", json={"source": "ro-db", "to": "ro-red"})
        assert "no router connects" in isolated.json()["sentence"]
        assert "wan-out" not in isolated.text


def test_tokens_and_logs_end_with_their_tenant(stack, client, tmp_path):
    file = tmp_path / "logged.yaml"
    file.write_text(
        TOPOLOGY.replace(
            "web: [{direction: in,", "web: [{direction: out, action: deny, log: true}, {direction: in,"
        )
    )

    def read_log(http: httpx.Client) -> list[int]:
        return [line["number"] for line in http.get("/acls/log").raise_for_status().json()]

    def log_a_packet(http: httpx.Client) -> list[int]:
        ping("ro-red", "10.1.0.1", "-W", "1")  # No reply comes, because the rule denies the packet.
        until(lambda: read_log(http), "the packet is logged")
        return read_log(http)

    stack.apply(file)
    with client("--tenant", "shared/red") as former:
        old_lines = set(log_a_packet(former))
        generation = stack.get("/topologies/shared")["view"]["generation"]
        assert "deleting tenant 'red' revokes its API tokens" in stack.cli("destroy", "shared", "--yes")
        stack.cli("rollback", "shared", "--to", str(generation), "--yes")
        assert former.get("/acls/log").status_code == 401
    with client("--tenant", "shared/red") as successor:
        assert old_lines.isdisjoint(log_a_packet(successor))
    assert old_lines <= {line["number"] for line in stack.get("/acls/log")}
