"""Audit mode with real packets: the record, the suggested rules, and the protections that remain."""

import json
import socket
from pathlib import Path

import pytest
import yaml

from tests.support.commands import run
from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.audit import (
    DENY_ALL,
    address_of,
    apply,
    assert_delivers,
    assert_record,
    check_audit_then_enforce,
    counts_of,
    is_silent,
    scan,
    socket_in,
    tcp,
    tiers,
    udp,
)
from tests.support.traffic.pings import pings, until_pinged
from tests.support.traffic.sctp import SCTP_INIT, SCTP_INIT_ACK, SCTP_TAG, sctp
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

EXPERIMENTAL_PROTOCOL, EXPERIMENTAL_ETHERTYPE = 253, 0x88B5
MIXED_RULES = yaml.safe_load("""
- {direction: in, action: deny, protocol: tcp, ports: [21000], stateful: false}
- {direction: in, action: reject, protocol: udp, ports: [22000], stateful: false}
- {direction: in, action: allow, protocol: tcp, ports: [23000], stateful: false}
- {direction: in, action: reject, protocol: tcp, ports: [23], log: true}
- {direction: in, action: allow, protocol: tcp, ports: [80]}
- {direction: out, action: reject}
""")


def connect_to_db(times: int, port: int = 5432) -> None:
    for _ in range(times):
        with tcp("app", "db", port):
            pass


def test_suggested_rules_keep_the_application_working_and_block_a_scan(stack: Stack, tmp_path: Path) -> None:
    check_audit_then_enforce(stack, tmp_path)


def test_suggested_rules_allow_the_next_reply_to_a_multicast_request(stack: Stack, tmp_path: Path) -> None:
    group = "239.255.255.250", 1900

    def discover(client_port: int) -> None:
        with (
            socket_in("app", 4, socket.SOCK_DGRAM) as server,
            socket_in("db", 4, socket.SOCK_DGRAM) as client,
        ):
            membership = socket.inet_aton(group[0]) + socket.inet_aton(address_of("app"))
            server.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
            server.bind(("", group[1]))
            client.bind((address_of("db"), client_port))
            client.sendto(b"search", group)
            server.sendto(b"found", server.recvfrom(100)[1])
            assert client.recv(100) == b"found"

    ports = 44558, 54437, 60400
    apply(stack, tmp_path, tiers(db=DENY_ALL))
    for port in ports:
        discover(port)
    assert_record(stack, "db", {f"out {group[0]} udp 1900": 3} | {f"in 10.2.0.12 udp {n}": 1 for n in ports})
    result = stack.call("acl", "suggest", "db")
    assert "changes with each use: udp from 10.2.0.12" in " ".join(result.stderr.split())
    apply(stack, tmp_path, tiers((), db=DENY_ALL), result.stdout)
    discover(33000)


def exchange_raw(protocol: int) -> None:
    """Send a packet from `app` to `db` and a reply. Their payloads open an SCTP association to port 2905."""
    request, reply = sctp(50000, 2905, 0, SCTP_INIT), sctp(2905, 50000, SCTP_TAG, SCTP_INIT_ACK)
    with (
        socket_in("app", 4, socket.SOCK_RAW, protocol) as app,
        socket_in("db", 4, socket.SOCK_RAW, protocol) as db,
    ):
        for sender, receiver, node, payload in ((app, db, "db", request), (db, app, "app", reply)):
            sender.sendto(payload, (address_of(node), 0))
            assert receiver.recv(100).endswith(payload)


def send_every_kind() -> None:
    for port in (21000, 23, 80):
        connect_to_db(1, port)
    with (
        tcp("user", "db", 23000),
        udp("app", "db", 22000),
        udp("web", "db", 53, 6),
        udp("db", "web", 514, size=1400),
    ):
        assert pings("app", address_of("db", 6)) and pings("db", "10.2.0.1")
    with udp("app", "db", 500, size=4000):
        exchange_raw(EXPERIMENTAL_PROTOCOL)
        exchange_raw(socket.IPPROTO_SCTP)


def test_every_kind_of_denial_is_recorded_and_gets_a_working_rule(
    stack: Stack, tmp_path: Path, datapath: str
) -> None:
    apply(stack, tmp_path, tiers(db=MIXED_RULES))
    send_every_kind()
    with socket_in("app", 0, socket.SOCK_DGRAM) as sender, socket_in("db", 0, socket.SOCK_DGRAM) as receiver:
        receiver.bind(("eth0", EXPERIMENTAL_ETHERTYPE))
        sender.sendto(bytes(50), ("eth0", EXPERIMENTAL_ETHERTYPE, 0, 0, receiver.getsockname()[4]))
        mac = receiver.recvfrom(100)[1][4].hex(":")
    view = stack.json("acl", "record", "db")
    assert counts_of(view).keys() == {
        *("in 10.2.0.12 tcp 21000 stateless", "in 10.2.0.12 udp 22000 stateless", "in 10.2.0.12 tcp 23"),
        *("out 10.1.0.5 tcp 23000 invalid", "in fd00:1::11 udp 53", "out 10.1.0.11 udp 514"),
        *("in fd00:2::12 icmpv6 128", "out 10.2.0.1 icmp 8", "in 10.2.0.12 udp 500"),
        *("in 10.2.0.12 253", "in 10.2.0.12 sctp 2905", f"in {mac} 0x88b5 non-ip"),
        # The kernel also calls the FIN of an untracked connection invalid (nf_conntrack_proto_tcp.c).
        *(["out 10.1.0.5 tcp invalid"] if datapath == "system" else []),
    }
    assert "reply from 23000" in stack.cli("acl", "record", "db")
    until(lambda: "[audit mode, not enforced]" in stack.cli("acls", "--log"), "the log has the connection")
    suggested = stack.call("acl", "suggest", "db")
    assert "overrides rule 4 of ACL db (reject tcp 23)" in suggested.stderr and "0x88b5" in suggested.stderr

    (tmp_path / "db.yaml").write_text(suggested.stdout)
    stack.cli("acl", "set", "tiers", "db", str(tmp_path / "db.yaml"))
    assert stack.cli("acl", "suggest", "db") == ""
    apply(stack, tmp_path, tiers((), db=MIXED_RULES), suggested.stdout)
    send_every_kind()
    scan("intruder", "db", (21000, 22, 80), {80})
    assert "not in audit mode" in stack.call("acl", "suggest", "db").stderr


def test_other_protections_stay_and_no_command_claims_protection(stack: Stack, tmp_path: Path) -> None:
    """The enforced `app` shares its ACL with the audited `db`. Another tenant has the same subnet."""
    document = tiers(db=MIXED_RULES)
    document["nodes"]["app"]["interfaces"]["eth0"]["acls"] = "db"
    document["tenants"] = {"red": {}, "blue": {}}
    for entity in (
        *document["networks"].values(),
        *document["routers"].values(),
        *document["nodes"].values(),
    ):
        entity.update({} if entity.get("kind") == "bridge" else {"tenant": "red"})
    document["networks"]["blue"] = {"tenant": "blue", "subnets": "10.2.0.0/24"}
    interfaces = {"eth0": {"network": "blue", "ip": "10.2.0.66/24"}}
    document["nodes"]["intruder"] |= {"tenant": "blue", "interfaces": interfaces}
    apply(stack, tmp_path, document)
    scan("db", "app", (21000, 22, 80), {80})
    with pytest.raises(ConnectionRefusedError):
        connect_to_db(1)

    run("ip", "-n", "db", "address", "add", "10.2.0.99/32", "dev", "eth0")
    with (
        udp("db", "web", 514) as (honest, _),
        socket_in("web", 4, socket.SOCK_DGRAM) as web,
        socket_in("db", 4, socket.SOCK_DGRAM) as forger,
        socket_in("intruder", 4, socket.SOCK_DGRAM) as stranger,
    ):
        web.bind(("", 515))
        forger.bind(("10.2.0.99", 515))
        forger.sendto(b"forged", (address_of("web"), 515))
        mac = run("ip", "netns", "exec", "db", "cat", "/sys/class/net/eth0/address").strip()
        run("ip", "-n", "intruder", "neigh", "add", "10.2.0.99", "lladdr", mac, "dev", "eth0")
        stranger.sendto(b"from another tenant", forger.getsockname())
        assert is_silent(web, forger)
        honest.sendto(b"honest", (address_of("web"), 515))
        assert web.recv(100) == b"honest"

    recorded = counts_of(stack.get("/acl-audits/db")).keys()
    for port, text in (
        (22, "the ACLs would deny"),
        (21000, "rule 1 of ACL db would deny"),
        (80, "not enforced"),
    ):
        trace = stack.cli("trace", "user", "db", "--tcp", str(port))
        assert text in trace and ("allowed by" in trace) == (port == 80), trace
    assert "but are in audit mode" in stack.json("trace", "user", "db", "--tcp", "23")["sentence"]
    assert "blocked by rule 1 of ACL db" in stack.cli("trace", "db", "app", "--tcp", "21000", code=2)
    assert "do not protect them and were not verified: db:eth0" in stack.cli("verify", "tiers")
    assert "Not protected: the ACLs of tiers/db:eth0" in stack.call("status").stdout
    assert stack.cli("show", "interfaces").count("db (audit mode)") == 1
    assert "audit_record" in stack.cli("flows", "--table", "audit_record")
    assert counts_of(stack.get("/acl-audits/db")).keys() == recorded, "traces add no entries"
    for node, audit in (("app", True), ("db", False)):
        document["nodes"][node]["interfaces"]["eth0"]["audit"] = audit
    (tmp_path / "swapped.yaml").write_text(yaml.safe_dump(document))
    result = stack.call("plan", str(tmp_path / "swapped.yaml"))
    for text in ("ACLs of app:eth0 are in audit mode", "audit mode ends for db:eth0", "lost ", "gained "):
        assert text in result.stdout + result.stderr


@pytest.mark.ci
def test_an_older_connection_is_recorded_correctly_if_its_server_sends_first(
    stack: Stack, tmp_path: Path
) -> None:
    apply(stack, tmp_path, tiers())
    with tcp("app", "db", 5432) as (client, server):
        apply(stack, tmp_path, tiers(db=DENY_ALL[:1]))
        assert_delivers(server, client)
        assert_delivers(client, server)
        assert counts_of(stack.get("/acl-audits/db")).keys() == {"in 10.2.0.12 tcp 5432"}
        apply(stack, tmp_path, tiers((), db=DENY_ALL[:1]))
        client.send(b"blocked")
        assert is_silent(server)


@pytest.mark.soak_on_kernel
def test_counts_survive_restarts_and_a_full_record_can_be_cleared(stack: Stack, tmp_path: Path) -> None:
    key = "in 10.2.0.12 tcp 5432"
    apply(stack, tmp_path, tiers(db=DENY_ALL))
    connect_to_db(5)
    assert_record(stack, "db", {key: 5})
    stack.kill_daemon()
    connect_to_db(2)
    stack.cli("up")
    (file,) = (stack.state_dir / "audit").glob("*.json")
    until(
        lambda: list(json.loads(file.read_text())["counts"].values()) == [7],
        "the daemon saves without a request",
    )
    kill(int((stack.rundir / "ovs-vswitchd.pid").read_text()))
    stack.cli("up")
    until_pinged("app", "10.2.0.1", "the switch forwards again")
    until(lambda: stack.in_sync("tiers"), "the switch has all flows")
    connect_to_db(8)
    assert_record(stack, "db", {key: 15})

    with socket_in("user", 4, socket.SOCK_DGRAM) as scanner:
        for first_port in range(2000, 3200, 30):
            for port in range(first_port, first_port + 30):
                scanner.sendto(b"", (address_of("db"), port))
            connect_to_db(1)
    connect_to_db(1, 22)
    full = stack.call("acl", "suggest", "db")
    assert full.returncode == 1 and "record is full" in full.stderr and "ports: [2000-" in full.stdout
    assert stack.json("acl", "clear-record", "db")["entries"] == 1024
    appctl(stack, "revalidator/wait")
    connect_to_db(2, 443)
    assert_record(stack, "db", {"in 10.2.0.12 tcp 443": 2})
    assert not stack.json("acl", "record", "db")["full"]
