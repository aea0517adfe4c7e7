"""A plan announces exactly the open connections that its change cuts."""

import json
import select
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.support.commands import inside
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider
from tests.support.soak.markers import once_on_kernel
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.both_datapaths

SITE = """
name: cuts
tenants: [red, blue]
networks:
  front: {tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  back: {tenant: red, subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan: {tenant: red, subnets: 198.51.100.0/24, gateway: 198.51.100.2}
  other: {tenant: blue, subnets: 10.1.0.0/24}
routers:
  edge:
    tenant: red
    outside: wan
    nat: 198.51.100.10
    routes: [{to: default, via: 198.51.100.1}]
    floating: {198.51.100.20: "app1:eth0"}
    forwards: [{port: 2222, to: "db1:eth0:22"}]
    networks: [front, back]
groups:
  clients: {addresses: [10.1.0.0/24]}
acls:
  database:
    - {direction: in, action: allow, protocol: tcp, ports: 5432, from: {group: clients}}
    - {direction: in, action: allow, protocol: tcp, ports: 22}
  tracked: [{direction: in, action: allow}]
  closed: [{direction: in, action: deny}]
nodes:
  br-one: {kind: bridge}
  br-two: {kind: bridge}
  br-far: {kind: bridge}
  br-spare: {kind: bridge}
  wan-out: {kind: uplink, interface: wan-out, network: wan, bridge: br-one}
  web1: {kind: namespace, tenant: red, bridge: br-one, interfaces: {eth0: {network: front, ip: 10.1.0.11/24}}}
  app1: {kind: namespace, tenant: red, bridge: br-one, interfaces: {eth0: {network: front, ip: 10.1.0.12/24}}}
  db1:
    {kind: namespace, tenant: red, bridge: br-two,
     interfaces: {eth0: {network: back, ip: 10.2.0.11/24, acls: database}}}
  blue1:
    {kind: namespace, tenant: blue, bridge: br-one,
     interfaces: {eth0: {network: other, ip: 10.1.0.11/24, acls: tracked}}}
  blue2:
    {kind: namespace, tenant: blue, bridge: br-far, interfaces: {eth0: {network: other, ip: 10.1.0.12/24}}}
links:
  - {ends: [br-one, br-two]}
  - {ends: [br-one, br-far]}
"""

# The client, the address and port that it connects to, the server, and the server's own port.
PATHS = {
    "routed": ("web1", "10.2.0.11", 5432, "db1", 5432),
    "untracked": ("web1", "10.1.0.12", 8080, "app1", 8080),
    "nat": ("web1", "198.51.100.1", 443, "isp", 443),
    "floating": ("isp", "198.51.100.20", 80, "app1", 80),
    "forward": ("isp", "198.51.100.10", 2222, "db1", 22),
    "bystander": ("blue1", "10.1.0.12", 7000, "blue2", 7000),
}


class Case(NamedTuple):
    """An edit, the paths that are announced as cut, those that may be cut, and the other kinds announced."""

    old: str
    new: str
    cut: str = ""
    unknown: str = ""
    kinds: str = ""


CASES = {
    "revoked rule": Case("ports: 5432", "ports: 5433", "routed"),
    "narrowed group": Case("addresses: [10.1.0.0/24]", "addresses: [10.1.0.99/32]", "routed"),
    "added rule": Case("  tracked:", "    - {direction: in, action: allow, protocol: udp}\n  tracked:"),
    "first ACL": Case(
        "10.1.0.12/24}}}\n  db1", "10.1.0.12/24, acls: closed}}}\n  db1", "floating", "untracked"
    ),
    "new NAT address": Case("nat: 198.51.100.10", "nat: 198.51.100.11", "nat forward"),
    "new floating IP": Case("198.51.100.20", "198.51.100.21", "floating"),
    "removed forward": Case("port: 2222", "port: 2223", "forward"),
    "removed link": Case("[br-one, br-far]", "[br-spare, br-far]", "bystander"),
    "emulated link": Case(
        "[br-one, br-two]}", "[br-one, br-two], emulate: {rate: 100mbit}}", kinds="recreated"
    ),
    "unrouted network": Case(
        'forwards: [{port: 2222, to: "db1:eth0:22"}]\n    networks: [front, back]',
        "networks: [front]\n  inner: {tenant: red, networks: [back]}",
        "routed forward",
        "nat floating",
    ),
    "new address": Case("10.2.0.11/24", "10.2.0.12/24", "routed forward"),
    "renamed ACL": Case("database", "postgres"),
    "renamed group": Case("clients", "callers"),
    "renamed namespace": Case("web1", "web9", "routed nat", "untracked", "recreated"),
    "renamed bridge": Case("br-two", "br-new", kinds="recreated"),
    "renamed network": Case("back", "rear", kinds="recreated"),
    "renamed tenant": Case("red", "green", unknown="nat", kinds="recreated"),
    "renamed router": Case("edge", "border"),
}
ALWAYS_ON_KERNEL = ("revoked rule", "first ACL", "new NAT address", "renamed router")


class Held(NamedTuple):
    client: socket.socket
    server: socket.socket
    identity: tuple[Any, ...]


def hold(cleanup: ExitStack, path: tuple[str, str, int, str, int], source: str = "") -> Held:
    client_name, address, port, server_name, own_port = path
    client = cleanup.enter_context(socket_in(client_name, socket.AF_INET, socket.SOCK_STREAM))
    client.bind((source, 0))
    with socket_in(server_name, socket.AF_INET, socket.SOCK_STREAM) as listener:
        listener.bind(("", own_port))
        listener.listen()
        listener.settimeout(scaled(20))
        client.settimeout(scaled(20))
        client.connect((address, port))
        server = cleanup.enter_context(listener.accept()[0])
    client.sendall(b"?")
    assert server.recv(1) == b"?"
    return Held(client, server, (*client.getsockname(), *server.getsockname()))


def survivors(held: dict[str, Held], expected: set[str]) -> set[str]:
    """Return the connections that carry a byte in both directions. Wait longer for the expected ones.

    The server sends first, because a packet of the client could restore a lost conntrack entry.
    """
    for connection in held.values():
        with suppress(OSError):
            connection.server.send(b"!")
    waiting = {connection.client: name for name, connection in held.items()}
    alive = set[str]()
    started = time.monotonic()
    while waiting and time.monotonic() - started < scaled(1.5 if expected <= alive else 15):
        for ready in select.select(list(waiting), [], [], 0.1)[0]:
            name = waiting.pop(ready)
            with suppress(OSError):
                if ready.recv(1) != b"!":
                    continue
                if ready is held[name].server:
                    alive.add(name)
                else:
                    ready.send(b"!")
                    waiting[held[name].server] = name
    return alive


def listed(reply: dict[str, Any], kind: str, held: dict[str, Held]) -> set[str]:
    names = {connection.identity: name for name, connection in held.items()}
    found = set[str]()
    for entry in reply.get("interruptions", ()):
        for one in entry["connections"] if entry["kind"] == kind else ():
            found.add(names[one["source"], one["source_port"], one["destination"], one["destination_port"]])
    return found


@pytest.fixture
def held(stack: Stack, tmp_path: Path) -> Iterator[dict[str, Held]]:
    with ExitStack() as cleanup:
        cleanup.enter_context(outsider("isp", "wan-out", "198.51.100.1/24"))
        (tmp_path / "site.yaml").write_text(SITE)
        stack.apply(tmp_path / "site.yaml")
        yield {name: hold(cleanup, path) for name, path in PATHS.items()}


def case_parameter(name: str) -> object:
    marks = [] if name in ALWAYS_ON_KERNEL else [pytest.mark.soak_on_kernel]
    return pytest.param(name, id=name.replace(" ", "-"), marks=marks)


@pytest.mark.parametrize("name", [case_parameter(name) for name in CASES])
def test_the_plan_announces_the_connections_that_are_cut(
    name: str, stack: Stack, held: dict[str, Held], tmp_path: Path
) -> None:
    case = CASES[name]
    file = tmp_path / "site.yaml"
    file.write_text(SITE.replace(case.old, case.new))
    reply = stack.json("apply", str(file), "--yes")
    entries = reply.get("interruptions", ())
    cut = listed(reply, "connections", held)
    unknown = listed(reply, "unknown", held)
    unlisted = {
        end
        for entry in entries
        if entry["kind"] == "unknown" and not entry["route"]
        for end in entry["endpoints"]
    }
    if "untracked" in case.unknown:
        assert unlisted & {"web1:eth0", "app1:eth0"}
        unknown.add("untracked")
    alive = survivors(held, held.keys() - cut - unknown)
    assert cut <= held.keys() - alive <= cut | unknown
    assert cut == set(case.cut.split())
    assert unknown == set(case.unknown.split())
    assert set(case.kinds.split()) == {entry["kind"] for entry in entries} & {"recreated", "unplugged"}


FAR = "172.16.5.9"
LAB = ("  other:", "  lab: {tenant: blue, subnets: 172.16.0.0/16}\n  other:")
ROUTED_LAB = ("  other:", "  lab: {tenant: red, subnets: 172.16.0.0/16, gateway: 172.16.0.1}\n  other:")
SECOND_NIC = (
    "ip: 10.1.0.11/24}}}\n  app1",
    "ip: 10.1.0.11/24},\n    eth1: {network: lab, ip: 172.16.0.5/16}}}\n  app1",
)

SPARE = """\
  spare: {kind: namespace, tenant: red, bridge: br-one, interfaces: {eth0: {network: back, ip: auto}}}
"""

ADDITIONS = {
    "subnet-of-another-tenant": ([LAB], "inbound", ""),
    "routed-subnet": ([ROUTED_LAB, ("[front, back]", "[front, back, lab]")], "inbound outbound", ""),
    "second-interface": ([(LAB[0], LAB[1].replace("blue", "red")), SECOND_NIC], "inbound", "outbound"),
    "floating-ip-of-a-neighbour": ([("floating: {", "floating: {198.51.100.7: spare, ")], "", "neighbour"),
    "route": ([("routes: [", "routes: [{to: 172.16.0.0/16, via: 198.51.100.99}, ")], "", "inbound outbound"),
    "unrelated-subnet": ([(LAB[0], LAB[1].replace("172.16", "172.17"))], "", ""),
}


@pytest.mark.parametrize("name", once_on_kernel(ADDITIONS))
def test_the_plan_announces_the_connections_that_an_addition_cuts(name, stack, tmp_path):
    replacements, expected_cut, expected_unknown = ADDITIONS[name]
    text = SITE.replace("protocol: tcp, ports: 22}", "protocol: tcp, ports: 22, from: outside}")
    text = text.replace("links:", SPARE + "links:")
    file = tmp_path / "site.yaml"
    file.write_text(text)
    with ExitStack() as cleanup:
        cleanup.enter_context(outsider("isp", "wan-out", "198.51.100.1/24"))
        for address in (FAR, "198.51.100.7"):
            inside("ip", "address", "add", address, "dev", "eth0", namespace="isp")
        stack.apply(file)
        held = {
            "inbound": hold(cleanup, PATHS["forward"], source=FAR),
            "outbound": hold(cleanup, ("web1", FAR, 445, "isp", 445)),
            "neighbour": hold(cleanup, ("web1", "198.51.100.7", 444, "isp", 444)),
            "nat": hold(cleanup, PATHS["nat"]),
            "routed": hold(cleanup, PATHS["routed"]),
        }
        for old, new in replacements:
            text = text.replace(old, new)
        file.write_text(text)
        reply = stack.json("apply", str(file), "--yes", "--accept=lan-address-in-use")
        cut = listed(reply, "connections", held)
        unknown = listed(reply, "unknown", held)
        assert cut == set(expected_cut.split())
        assert unknown == set(expected_unknown.split())
        assert survivors(held, held.keys() - cut - unknown) == held.keys() - cut - unknown


@pytest.mark.parametrize("key", ["allowed: [{ip: 10.1.0.100}]", "port_security: false"])
def test_the_plan_announces_the_connections_that_port_security_cuts(key, stack, tmp_path):
    file = tmp_path / "site.yaml"
    file.write_text(SITE.replace("other, ip: 10.1.0.12/24", f"other, ip: 10.1.0.12/24, {key}"))
    with outsider("isp", "wan-out", "198.51.100.1/24"), ExitStack() as cleanup:
        stack.apply(file)
        inside("ip", "link", "add", "more", "up", "type", "veth", "peer", "name", "spare", namespace="blue2")
        inside("ip", "address", "add", "10.1.0.100/32", "dev", "more", namespace="blue2")
        held = {
            "undeclared": hold(cleanup, ("blue1", "10.1.0.100", 7001, "blue2", 7001)),
            "bystander": hold(cleanup, PATHS["bystander"]),
        }
        file.write_text(SITE)
        reply = stack.json("apply", str(file), "--yes")
        assert listed(reply, "connections", held) == {"undeclared"}
        assert not listed(reply, "unknown", held)
        assert survivors(held, {"bystander"}) == {"bystander"}


def test_a_removed_forward_that_keeps_the_port_is_no_certain_cut(
    stack: Stack, held: dict[str, Held], tmp_path: Path
) -> None:
    file = tmp_path / "site.yaml"
    file.write_text(SITE.replace("forwards: [", 'forwards: [{port: 25, to: "web1:eth0:25"}, '))
    stack.apply(file)
    with ExitStack() as cleanup:
        held["same port"] = hold(cleanup, ("isp", "198.51.100.10", 25, "web1", 25))
        file.write_text(SITE)
        reply = stack.json("apply", str(file), "--yes")
        assert not listed(reply, "connections", held)
        assert listed(reply, "unknown", held) == {"same port"}
        assert survivors(held, set(held)) == set(held)


def plan_cuts(stack: Stack, file: Path, text: str, held: dict[str, Held]) -> set[str]:
    file.write_text(text)
    plan = json.loads(stack.call("plan", str(file), "--json").stdout)
    return listed(plan, "connections", held) | listed(plan, "unknown", held)


def test_a_connection_that_the_other_end_has_blocked_or_left_is_not_listed(stack, held, tmp_path):
    file = tmp_path / "site.yaml"
    text = SITE.replace("ip: 10.1.0.11/24}}}", "ip: 10.1.0.11/24, acls: tracked}}}")
    file.write_text(text)
    stack.apply(file)
    assert survivors(held, set(held)) == set(held)
    without_clients = text.replace("10.1.0.11/24", "10.1.0.21/24")
    assert plan_cuts(stack, file, without_clients, held) == {"routed", "nat", "bystander", "untracked"}
    text = text.replace("ports: 5432", "ports: 5433").replace("ports: 22}", "ports: 23}")
    file.write_text(text)
    stack.apply(file)
    stack.json("node", "remove", "cuts", "blue2")
    alive = {"untracked", "nat", "floating"}
    assert survivors(held, alive) == alive
    plan = stack.json("destroy", "cuts", "--yes")
    assert listed(plan, "connections", held) | listed(plan, "unknown", held) == alive


def test_a_hairpin_connection_counts_once_and_not_after_it_was_cut(stack, tmp_path):
    def lines_about_web1(text: str) -> list[str]:
        file.write_text(text)
        plan = json.loads(stack.call("plan", str(file), "--json").stdout)
        return [one["message"] for one in plan.get("interruptions", ()) if "from web1 to" in one["message"]]

    file = tmp_path / "site.yaml"
    other_address = SITE.replace("nat: 198.51.100.10", "nat: 198.51.100.11")
    with outsider("isp", "wan-out", "198.51.100.1/24"), ExitStack() as cleanup:
        file.write_text(SITE)
        stack.apply(file)
        hairpin = hold(cleanup, ("web1", "198.51.100.10", 2222, "db1", 22))
        assert lines_about_web1(other_address) == ["cuts 1 open connection from web1 to 198.51.100.10:2222"]
        stack.apply(file)
        until(lambda: not lines_about_web1(SITE), "the change has ended the connection")
        hairpin.client.send(b"?")
        assert not lines_about_web1(SITE)


def test_a_connection_that_its_client_has_given_up_is_not_listed(stack, held, tmp_path):
    file = tmp_path / "site.yaml"
    other_address = SITE.replace("nat: 198.51.100.10", "nat: 198.51.100.11")
    held["nat"].client.shutdown(socket.SHUT_WR)
    assert held["nat"].server.recv(1) == b""
    until(lambda: plan_cuts(stack, file, other_address, held) == {"nat", "forward"}, "half-closed is open")
    inside("ip", "route", "add", "blackhole", "198.51.100.1", namespace="db1")
    held["forward"].client.close()
    until(lambda: plan_cuts(stack, file, other_address, held) == {"nat"}, "the connection is left out")


@pytest.mark.ci
def test_every_command_announces_its_cuts(stack: Stack, held: dict[str, Held], tmp_path: Path) -> None:
    acl = tmp_path / "acl.yaml"
    acl.write_text("[{direction: in, action: allow, protocol: tcp, ports: 22}]")
    assert "cuts 1 open connection from web1 to db1:5432" in stack.cli(
        "acl", "set", "cuts", "database", str(acl)
    )
    removed = stack.json("node", "remove", "cuts", "blue2")
    assert listed(removed, "connections", held) == {"bystander"}
    assert "unplugs blue2 from network 'other'" in [entry["message"] for entry in removed["interruptions"]]
    assert survivors(held, held.keys() - {"routed", "bystander"}) == held.keys() - {"routed", "bystander"}
    destroyed = stack.json("destroy", "cuts", "--yes")
    assert listed(destroyed, "connections", held) >= {"nat", "floating", "forward"}
