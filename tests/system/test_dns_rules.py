"""ACL rules with DNS names, checked with real packets to a server whose address changes with every lookup."""

import os
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import SimpleHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

import dns.rcode
import pytest
import yaml

from tests.support.commands import run
from tests.support.scenarios.changing_resolver import (
    RESOLVER,
    TAKE_POOLS,
    ChangingResolver,
    look_up,
    query,
    send_queries,
)
from tests.support.scenarios.rented_server import (
    FAR4,
    HOST,
    HOST4,
    PROVIDER,
    ask,
    datagrams_that_arrive,
    provider,
    serving,
)
from tests.support.traffic.frames import socket_in
from tests.support.traffic.movable_connection import connection
from tests.support.waiting import until
from vswitchctl.drivers.processes.pidfile import wait_exit

# The tests that concern only the DNS relay are not repeated on the slow kernel datapath.
pytestmark = pytest.mark.both_datapaths

SERVICE, UPDATES = "10.1.0.1", "updates.example.org"
FILES = Path("/run/vswitchctl-dhcp")
TOPOLOGY = f"""
name: t
tenants: [red, blue]
networks:
  build: {{tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"],
    dhcp: {{resolvers: {RESOLVER}}}}}
  db: {{tenant: red, subnets: 10.2.0.0/24, gateway: 10.2.0.1}}
  lab: {{tenant: blue, subnets: 10.1.0.0/24, gateway: 10.1.0.1,
    dhcp: {{resolvers: {RESOLVER}, forward: listed}}}}
routers:
  red: {{tenant: red, networks: [build, db], through_host: true, floating: {{192.0.2.9: db1}}}}
  blue: {{tenant: blue, networks: lab, through_host: true}}
acls:
  updates:
    - {{direction: out, action: allow, protocol: tcp, ports: [80, 81],
       to: {{dns: [{UPDATES}, "*.example.net"]}}}}
    - {{direction: out, action: allow, protocol: udp, ports: 123, to: {{dns: time.example.org}}, log: true}}
nodes:
  br-a: {{kind: bridge}}
  red1: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: build, ip: [10.1.0.11/24, "fd00:1::11/64"], acls: updates}}}}}}
  db1: {{kind: namespace, tenant: red, bridge: br-a, interfaces: {{eth0: {{network: db, ip: 10.2.0.11/24}}}}}}
  blue1: {{kind: namespace, tenant: blue, bridge: br-a,
    interfaces: {{eth0: {{network: lab, ip: 10.1.0.11/24, acls: updates}}}}}}
"""


@pytest.fixture
def apply(stack, tmp_path):
    def apply_document(document):
        (tmp_path / "t.yaml").write_text(yaml.safe_dump(document))
        return " ".join(stack.cli("apply", str(tmp_path / "t.yaml"), "--yes").split())

    return apply_document


@pytest.fixture
def document():
    return yaml.safe_load(TOPOLOGY)


@pytest.fixture
def resolver(stack, apply, document):
    with provider(), ChangingResolver().running(HOST) as running:
        run("ip", "netns", "exec", PROVIDER, "sh", "-ec", TAKE_POOLS)
        apply(document)
        with serving(PROVIDER, "db1"):
            for node in ("red1", "blue1"):
                until(lambda node=node: reaches(node, address_of(UPDATES, node)), f"{node} is connected")
            yield running
        for topology in stack.json("show", "topologies"):
            stack.cli("destroy", topology["name"], "--yes")
    assert not list(FILES.glob("*.lookups"))


def address_of(name, node="red1", kind="A", **options):
    (address,) = look_up(node, SERVICE, name, kind, **options)
    return address


def reaches(node, address, **options):
    return ask(node, address, **options).startswith(("provider", "db1"))


def is_blocked(node, address, **options):
    return not ask(node, address, seconds=1, **options)


def learned_flows(stack):
    return [line for line in stack.ofctl("dump-flows", "br-a", "table=48").splitlines() if "table=48" in line]


def keeper_pid():
    return int((FILES / "keeper.pid").read_text())


def forget_all_addresses(stack):
    """Do at once what the end of all TTLs does."""
    pid = keeper_pid()
    os.kill(pid, signal.SIGSTOP)
    for file in FILES.glob("*.lookups"):
        file.unlink()
    os.kill(pid, signal.SIGKILL)
    until(lambda: not learned_flows(stack), "a new keeper has deleted the flows")


def retransmitted_syns(node):
    names, values = run("ip", "netns", "exec", node, "cat", "/proc/net/netstat").splitlines()[:2]
    return int(dict(zip(names.split(), values.split(), strict=True))["TCPSynRetrans"])


@pytest.mark.ci
def test_a_rule_allows_the_addresses_of_its_names_and_nothing_else(stack, resolver):
    assert is_blocked("red1", FAR4)
    before = retransmitted_syns("red1")
    for name in (UPDATES, "a.example.net", "A.b.Example.NET") * 10:
        assert reaches("red1", address_of(name))
    assert retransmitted_syns("red1") == before
    assert reaches("red1", address_of(UPDATES, tcp=True))
    assert reaches("red1", address_of(UPDATES, kind="AAAA"))
    clock = address_of("time.example.org")
    assert datagrams_that_arrive("red1", PROVIDER, clock, address_of(UPDATES), port=123) == {clock}
    for name in ("example.net", f"a.{UPDATES}", "a\\.example.net", "time.example.org"):
        assert is_blocked("red1", address_of(name)), name
    address = address_of(UPDATES)
    assert is_blocked("blue1", address)
    assert all("hard_timeout=30" in line or "hard_timeout=29" in line for line in learned_flows(stack))
    listed = [view for view in stack.json("acls", "updates", "--names") if view["answer"] == address]
    assert [(view["network"], view["peer"], view["state"]) for view in listed] == [
        ("build", UPDATES, "allowed")
    ]
    stack.cli("verify", "t")
    stack.cli("status")


@pytest.mark.userspace_only
def test_only_the_chain_of_the_question_counts(resolver):
    resolver.records[UPDATES] = [
        f"{UPDATES}. 90000 CNAME edge.cdn.test.",
        "edge.cdn.test. 90000 CNAME node.cdn.test.",
        "node.cdn.test. 90000 A NEW",
        "stranger.test. 60 A NEW",
    ]
    assert query("blue1", SERVICE, "node.cdn.test").rcode() == dns.rcode.REFUSED
    for node in ("red1", "blue1"):
        assert query(node, SERVICE, UPDATES).answer[2].ttl == 3600
        target, stranger = look_up(node, SERVICE, UPDATES)
        assert reaches(node, target) and is_blocked(node, stranger)
        # A client that has cached the CNAME asks only for its target.
        assert reaches(node, address_of("node.cdn.test", node))
    resolver.records["other.test"] = [f"other.test. 60 CNAME {UPDATES}.", f"{UPDATES}. 60 A NEW"]
    assert is_blocked("red1", address_of("other.test"))


@pytest.mark.userspace_only
def test_the_target_of_an_srv_record_counts_as_an_alias(resolver):
    for name in (UPDATES, "other.test"):
        resolver.records[f"_http._tcp.{name}"] = [f"_http._tcp.{name}. 60 SRV 10 1 80 cdn-of-{name}."]
    query("red1", SERVICE, "_http._tcp.other.test", "SRV")
    assert is_blocked("red1", address_of("cdn-of-other.test"))
    assert query("blue1", SERVICE, f"_http._tcp.{UPDATES}", "TXT").rcode() == dns.rcode.REFUSED
    for node in ("red1", "blue1"):
        assert query(node, SERVICE, f"_http._tcp.{UPDATES}", "SRV").answer
        assert reaches(node, address_of(f"cdn-of-{UPDATES}", node))


@pytest.mark.userspace_only
@pytest.mark.soak_on_kernel
def test_apt_reaches_a_mirror_behind_an_srv_record_at_once(resolver, tmp_path):
    resolver.records["mirror.example.net"] = ["mirror.example.net. 60 CNAME cdn.test."]
    resolver.records["_http._tcp.mirror.example.net"] = [
        "_http._tcp.mirror.example.net. 60 SRV 10 1 81 cdn.test."
    ]
    for name in ("mirror", "lists"):
        (tmp_path / name).mkdir()
    (tmp_path / "mirror/Packages").write_text("Package: hello\nVersion: 1\nArchitecture: all\n")
    (tmp_path / "sources.list").write_text("deb [trusted=yes] http://mirror.example.net/mirror ./\n")
    (tmp_path / "resolv.conf").write_text(f"nameserver {SERVICE}\n")
    (tmp_path / "apt.conf").write_text(f"""
        Dir::Etc "{tmp_path}"; Dir::Cache "{tmp_path}"; Dir::State "{tmp_path}";
        APT::Sandbox::User "root"; Acquire::Retries "0"; Acquire::http::Timeout "10";
    """)
    update = f"""
        mount --bind {tmp_path}/resolv.conf /etc/resolv.conf
        env -i APT_CONFIG={tmp_path}/apt.conf /usr/bin/apt-get update --error-on=any
    """
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path)
    with ThreadingTCPServer(("", 0), handler, bind_and_activate=False) as mirror:
        mirror.socket.close()
        with socket_in(PROVIDER, socket.AF_INET6, socket.SOCK_STREAM, 0) as mirror.socket:
            mirror.socket.bind(("::", 81))
            mirror.socket.listen()
            with ThreadPoolExecutor(1) as thread:
                thread.submit(mirror.serve_forever)
                try:
                    run("ip", "netns", "exec", "red1", "sh", "-ec", update)
                finally:
                    mirror.shutdown()
    assert list(tmp_path.glob("lists/mirror.example.net_*Packages*"))


@pytest.mark.alone
@pytest.mark.userspace_only
def test_repeated_lookups_come_from_the_cache_and_none_is_lost(stack, resolver):
    names = ["listed.example.net", *(f"n{number}.test" for number in range(139))]
    resolver.records = {name: [f"{name}. 300 A NEW"] for name in names}
    # After its address has been displaced, only a cached reply can open the listed name again.
    first = address_of(names[0])
    resolver.records["many.example.net"] = ["many.example.net. 60 A NEW"] * 500
    for _ in range(9):
        look_up("red1", SERVICE, "many.example.net", tcp=True)
    until(lambda: is_blocked("red1", first), "the address is displaced")
    resolver.asked.clear()

    assert send_queries("red1", SERVICE, names, rate=300, seconds=25) == [dns.rcode.NOERROR] * 7500
    assert reaches("red1", first)
    assert address_of(names[0]) == first and is_blocked("red1", address_of(names[1]))
    assert sorted(set(resolver.asked)) == sorted(names[1:]) and len(resolver.asked) < 2 * len(names)
    assert query("red1", SERVICE, names[0]).answer[0].ttl <= 275
    stack.cli("status")


@pytest.mark.userspace_only
def test_forward_listed_refuses_other_names_without_asking(resolver):
    for tcp in (False, True):
        for kind in ("A", "TXT"):
            assert query("blue1", SERVICE, "secret.other.test", kind, tcp=tcp).rcode() == dns.rcode.REFUSED
    assert "secret.other.test" not in resolver.asked
    assert address_of("blue1.lab.internal", "blue1") == "10.1.0.11"


def test_a_reply_opens_no_path_to_the_topology_or_the_host(stack, resolver, apply, document):
    closed = "10.2.0.11", "192.0.2.9", HOST4, "169.254.169.254"
    resolver.records[UPDATES] = [f"{UPDATES}. 60 A {address}" for address in (*closed, "10.3.0.11")]
    document["routers"]["red"]["forwards"] = {"port": 81, "to": "db1:80"}
    apply(document)
    look_up("red1", SERVICE, UPDATES)
    assert is_blocked("red1", "10.2.0.11") and is_blocked("red1", "192.0.2.9")
    assert is_blocked("red1", HOST4, port=81)
    assert {view["answer"] for view in stack.json("acls", "--names") if view["state"] == "refused"} == {
        *closed
    }

    # The flows protect a new subnet even if the keeper has not noticed it.
    os.kill(pid := keeper_pid(), signal.SIGSTOP)
    try:
        document["networks"]["db"] |= {"subnets": "10.3.0.0/24", "gateway": "10.3.0.1"}
        document["nodes"]["db1"]["interfaces"]["eth0"]["ip"] = "10.3.0.11/24"
        apply(document)
        assert any("10.3.0.11" in line for line in learned_flows(stack))
        assert is_blocked("red1", "10.3.0.11")
    finally:
        os.kill(pid, signal.SIGCONT)
    document["acls"]["control"] = [{"direction": "out", "action": "allow"}]
    document["nodes"]["red1"]["interfaces"]["eth0"]["acls"] = "control"
    apply(document)
    assert reaches("red1", "10.3.0.11") and reaches("red1", HOST4, port=81)


def test_a_connection_outlives_its_address_and_ends_with_its_name(stack, resolver, apply, document):
    first, second = address_of(UPDATES), address_of("a.example.net", kind="AAAA")
    with connection("red1", PROVIDER, first, 81) as update, connection("red1", PROVIDER, second, 81) as other:
        forget_all_addresses(stack)
        assert is_blocked("red1", first)
        assert update.downloads() and other.downloads()
        rules = document["acls"]["updates"]
        rules[0]["to"]["dns"] = ["new.example.org", "*.example.net"]
        rules.reverse()
        output = apply(document)
        assert f"tcp 80-81: blue1:eth0 → {UPDATES}" in output and "red1:eth0 → new.example.org" in output
        until(lambda: "ended 1 connection" in stack.log(), "the daemon has ended the download")
        assert other.downloads() and not update.downloads(1)
        assert reaches("red1", address_of("new.example.org"))
        del rules[1]
        apply(document)
        until(lambda: not other.downloads(1), "the last download has ended")


@pytest.mark.soak_on_kernel
def test_the_first_matching_rule_decides(resolver, apply, document):
    resolver.records = {name: [f"{name}. 60 A 100.64.200.1"] for name in ("a.test", "b.test")}
    allow = {"direction": "out", "action": "allow", "protocol": "tcp"}
    rules = [
        {**allow, "ports": 81, "to": {"dns": "b.test"}},
        {**allow, "ports": 80, "to": {"dns": "a.test"}},
        {"direction": "out", "action": "deny", "to": "100.64.200.0/24"},
        {**allow, "to": {"dns": "b.test"}},
    ]
    apply(document | {"acls": {"updates": rules}})
    assert is_blocked("red1", address_of("b.test"))
    assert reaches("red1", address_of("a.test"))
    with connection("red1", PROVIDER, "100.64.200.1", 81) as opened:
        assert opened.downloads()


@pytest.mark.soak_on_kernel
def test_addresses_survive_restarts_and_are_learned_without_the_daemon(stack, resolver):
    names = [f"{letter}.example.net" for letter in "abcd"]
    resolver.records = {name: [f"{name}. 600 A NEW"] for name in names}
    addresses = [address_of(names[0])]
    stack.kill_daemon()
    addresses.append(address_of(names[1]))
    assert all(reaches("red1", address) for address in addresses)
    old_keeper = keeper_pid()
    stack.cli("up")
    until(lambda: keeper_pid() != old_keeper, "the daemon has replaced the keeper")
    addresses.append(address_of(names[2]))
    os.kill(int((stack.rundir / "ovs-vswitchd.pid").read_text()), signal.SIGKILL)
    addresses.append(address_of("blue1.lab.internal", "blue1") and address_of(names[3]))
    until(lambda: all(reaches("red1", address) for address in addresses), "the flows are back")
    stack.ofctl("del-flows", "br-a", "table=48")
    until(lambda: all(reaches("red1", one, seconds=1) for one in addresses), "the keeper has added the flows")


@pytest.mark.userspace_only
def test_the_old_keeper_relays_until_the_new_one_has_loaded(stack, resolver):
    resolver.records[UPDATES] = [f"{UPDATES}. 0 A NEW"]
    old_keeper = keeper_pid()
    stack.kill_daemon()
    with ThreadPoolExecutor(1) as thread:
        thread.submit(stack.cli, "up")
        while not (FILES / "keeper.pid").exists() or (FILES / "keeper.pid").read_text() in (
            "",
            f"{old_keeper}\n",
        ):
            time.sleep(0.005)
        os.kill(new_keeper := keeper_pid(), signal.SIGSTOP)
        try:
            assert reaches("red1", address_of(UPDATES))
        finally:
            os.kill(new_keeper, signal.SIGCONT)
    assert wait_exit(old_keeper, 30)
    until(lambda: address_of(UPDATES), "the new keeper relays")


@pytest.mark.soak_on_kernel
def test_a_name_cannot_displace_other_names_or_tenants(stack, resolver):
    kept = {node: address_of(UPDATES, node) for node in ("red1", "blue1")}
    blue, first = address_of("a.example.net", "blue1"), address_of("a.example.net")
    resolver.records["many.example.net"] = ["many.example.net. 60 A NEW"] * 500
    for _ in range(9):
        addresses = look_up("red1", SERVICE, "many.example.net", tcp=True)
        assert len(addresses) == 500
    until(lambda: reaches("red1", addresses[-1]), "the newest address is allowed")
    assert is_blocked("red1", first)
    assert reaches("blue1", blue) and all(reaches(node, address) for node, address in kept.items())
    assert 4096 < len(learned_flows(stack)) < 4096 + 50


def test_another_tenant_inherits_no_addresses(resolver, apply, document):
    address = address_of(UPDATES, "blue1")
    text = yaml.safe_dump(document).replace("tenant: blue", "tenant: green").replace("- blue", "- green")
    apply(yaml.safe_load(text))
    until(lambda: reaches("blue1", address_of(UPDATES, "blue1")), "the new tenant reaches its own address")
    assert is_blocked("blue1", address)


@pytest.mark.soak_on_kernel
def test_trace_looks_up_a_name(stack, resolver):
    def trace(source, name, port, code):
        result = stack.call("trace", source, name, "--tcp", port)
        assert result.returncode == code, result
        return " ".join((result.stdout + result.stderr).split())

    assert "allowed by rule 1 of ACL updates" in (text := trace("red1", UPDATES, "80", 0))
    assert f"{UPDATES} resolves to 100.64." in text
    assert "no outbound rule" in trace("red1", UPDATES, "22", 2)
    assert "no outbound rule" in trace("red1", "other.test", "80", 2)
    assert "'forward: listed'" in trace("blue1", "other.test", "80", 1)
    assert "has no DNS service" in trace("db1", UPDATES, "80", 1)


@pytest.mark.soak_on_kernel
def test_acl_suggest_proposes_the_names_that_were_looked_up(stack, resolver, apply, document):
    document["acls"]["nothing"] = [{"direction": "out", "action": "deny"}]
    document["nodes"]["red1"]["interfaces"]["eth0"] |= {"acls": "nothing", "audit": True}
    apply(document)
    resolver.records["inner.test"] = ["inner.test. 60 A 10.2.0.11"]
    for address in (address_of("mirror.test"), address_of("mirror.test"), address_of("inner.test"), FAR4):
        assert reaches("red1", address)

    def peers():
        return sorted(str(new["rule"]["to"]) for new in stack.json("acl", "suggest", "red1")["suggestions"])

    until(lambda: len(peers()) == 3, "the record has all connections")
    assert peers() == [f"{FAR4}/32", "{'dns': 'mirror.test'}", "{'interface': 'db1:eth0'}"]
    document["acls"] |= yaml.safe_load(stack.json("acl", "suggest", "red1")["text"])["acls"]
    document["nodes"]["red1"]["interfaces"]["eth0"]["audit"] = True
    apply(document)
    assert peers() == []
    del document["nodes"]["red1"]["interfaces"]["eth0"]["audit"]
    apply(document)
    assert reaches("red1", address_of("mirror.test")) and is_blocked("red1", address_of(UPDATES))


@pytest.mark.userspace_only
def test_status_reports_addresses_that_cannot_be_saved(stack, resolver):
    (journal,) = FILES.glob("*build*.lookups")
    journal.unlink()
    journal.mkdir()
    try:
        assert reaches("red1", address_of(UPDATES))
        until(
            lambda: "cannot save them" in " ".join(stack.call("status").stdout.split()), "status reports it"
        )
    finally:
        journal.rmdir()
    address_of(UPDATES)
    until(lambda: stack.call("status").returncode == 0, "the problem has ended")
