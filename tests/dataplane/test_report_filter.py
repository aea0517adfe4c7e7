"""A member checks each report of another host against the host's certificate and its quotas."""

import contextlib
import json
import os
import re
import signal
import socket

import pytest

from tests.support.commands import run
from tests.support.database import cluster_hosts
from tests.support.database.clients import Client
from tests.support.waiting import until
from vswitchctl.drivers.database_guard.access import HOST_MAY_WRITE, tls_arguments
from vswitchctl.drivers.database_guard.report_rules import QUOTAS
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.topology.load import load_text

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def site():
    with cluster_hosts.site(1) as made:
        yield made


@contextlib.contextmanager
def connected(site, tmp_path, host: str):
    """Yield a function that sends text with the certificate of a host, and returns the next replies."""
    member, pki = site.members[0], site.hosts.issue(tmp_path / host, host)
    with (
        socket.create_connection((member.ip, 6641), 30) as plain,
        Identity(pki).context().wrap_socket(plain, server_hostname=member.ip) as secured,
    ):

        def send(text: str, count: int = 1):
            secured.sendall(text.encode())
            received, replies = "", []
            while len(replies) < count and (data := secured.recv(1 << 20)):
                received += data.decode()
                with contextlib.suppress(ValueError):
                    while received:
                        reply, end = json.JSONDecoder().raw_decode(received)
                        received = received[end:]
                        replies.append(reply)
            return replies

        yield send


def request(*operations) -> str:
    return json.dumps({"id": 1, "method": "transact", "params": ["vswitchctl", *operations]})


def as_member(site, *operations):
    return json.loads(
        run("ovsdb-client", "transact", site.members[0].remote, json.dumps(["vswitchctl", *operations]))
    )


def select(table: str, **columns):
    return {"op": "select", "table": table, "where": [[name, "==", value] for name, value in columns.items()]}


def insert(table: str, **row):
    return {"op": "insert", "table": table, "row": row}


def test_every_table_that_hosts_write_has_a_quota() -> None:
    assert QUOTAS.keys() == HOST_MAY_WRITE.keys()


def test_no_condition_reaches_the_row_of_another_host(site, tmp_path) -> None:
    as_member(site, insert("Tunnel_Key", host="victim", public_key="key"))
    with connected(site, tmp_path, "thief") as send:
        seen = until(
            lambda: send(request(select("Tunnel_Key")))[0]["result"][0]["rows"], "the row is relayed"
        )[0]
        # The relay and the member give the row different versions, so this matches only on the member.
        unseen = [["host", "==", "victim"], ["_version", "!=", seen["_version"]]]
        for operation in (
            {"op": "update", "where": unseen, "row": {"public_key": "forged"}},
            {"op": "delete", "where": unseen},
        ):
            (reply,) = send(request({**operation, "table": "Tunnel_Key"}))
            assert reply["result"][0]["error"] == "permission error"
        by_uuid = {"op": "delete", "table": "Tunnel_Key", "where": [["_uuid", "==", seen["_uuid"]]]}
        assert send(request(by_uuid))[0]["result"] == [{"count": 0}]
        twice = request(insert("Tunnel_Key", host="thief")).replace('"thief"', '"thief", "host": "other"')
        assert send(twice)[0]["result"][0]["error"] == "permission error"
    assert [row["public_key"] for row in as_member(site, select("Tunnel_Key"))[0]["rows"]] == ["key"]


def test_writes_that_are_sent_at_once_do_not_exceed_the_quota(site, tmp_path) -> None:
    writes = [
        request(*(insert("Migration", host="greedy", id=f"{a} {b}") for b in range(50))) for a in range(9)
    ]
    with connected(site, tmp_path, "greedy") as send:
        errors = [reply["result"][0].get("error") for reply in send("".join(writes), len(writes))]
        assert errors == [None] * 5 + ["resources exhausted"] * 4
        (large,) = send(request(insert("Host", name="greedy", address="x" * 2000)))
        assert "at most 1024 bytes" in large["result"][0]["details"]
        delete = {"op": "delete", "table": "Migration", "where": [["host", "==", "greedy"]]}
        assert send(request(delete))[0]["result"] == [{"count": 250}]


@pytest.mark.parametrize(
    "text",
    ["}", "[1]{}", '{"id":1,"method":"echo","params":[NaN]}', '{"a":' * 50_000 + "1" + "}" * 50_000],
    ids=range(4),
)
def test_a_malformed_message_ends_only_its_own_connection(site, tmp_path, text) -> None:
    with connected(site, tmp_path, "good") as other, connected(site, tmp_path, "bad") as send:
        assert send(text) == []
        assert other('{"id":1,"method":"echo","params":["}\\"{é"]}')[0]["result"] == ['}"{é']


TOPOLOGY = """
name: quota
hosts: {hv8: {address: 192.0.2.8}, hv9: {address: 192.0.2.9}}
networks: {web: {subnets: 10.1.0.0/27, libvirt: true}}
nodes:
  br-8: {kind: bridge, host: hv8}
  br-9: {kind: bridge, host: hv9}
  fabric: {kind: overlay, encryption: none}
links: [{ends: [br-8, fabric]}, {ends: [br-9, fabric]}]
"""


def nic(number: int) -> JoiningNic:
    return JoiningNic(
        topology="quota",
        network="web",
        portgroup="",
        domain=f"00000000-0000-4000-8000-{number:012d}",
        name=f"vm{number}",
        mac=f"52:54:00:00:00:{number:02x}",
    )


def test_a_host_leaves_a_quarter_of_the_addresses_to_the_others(site, tmp_path) -> None:
    def addresses(host: str) -> dict[str, str]:
        rows = as_member(site, select("Member", host=host, network="web"))[0]["rows"]
        return {row["name"]: row["ip"] or row["problem"] for row in rows}

    def client(host: str):
        return contextlib.closing(
            Client(site.gates, host=host, pki_dir=site.hosts.issue(tmp_path / host, host))
        )

    with contextlib.closing(Client(site.members[0].remote, host="hv1")) as operator:
        operator.write(load_text(TOPOLOGY).topology, {})
    with client("hv8") as full, client("hv9") as other:
        full.wait_for("quota")
        other.wait_for("quota")
        other.report_joined_nics([nic(99)])
        until(lambda: full.read()["quota"].joined_nics, "the other host's VM is known")
        full.report_joined_nics([nic(number) for number in range(26)])
        before = addresses("hv8")
        assert sum(text.startswith("10.1.0.") for text in before.values()) == 24
        assert "may assign only 24 addresses of subnet 10.1.0.0/27" in before["vm25"]

        full.report_joined_nics([nic(number) for number in (*range(26), 99)])
        assert addresses("hv8") == {**before, **addresses("hv9")}, "a VM that migrates in keeps its address"
    used = {*before.values(), *addresses("hv9").values()}
    free = next(f"10.1.0.{number}" for number in range(1, 31) if f"10.1.0.{number}/27" not in used)
    with connected(site, tmp_path, "hv8") as send:
        for row in (
            {"network": "web", "ip": f"{free}/27", "domain": "fake"},
            {"domain": f"quota address web {free}"},
        ):
            (reply,) = send(request(insert("Member", host="hv8", topology="quota", **row)))
            assert reply["result"][0]["error"] == "resources exhausted"


def test_assigned_addresses_do_not_count_against_the_quota(site, tmp_path) -> None:
    entries = {f"vm{number}": f"10.1.0.{number}" for number in range(1, 29)}
    text = (
        TOPOLOGY.replace("quota", "assigned").replace("br-", "as-").replace("overlay", "overlay, port: 4790")
    )
    text = text.replace("libvirt: true", f"libvirt: assigned, addresses: {json.dumps(entries)}")
    with contextlib.closing(Client(site.members[0].remote, host="hv1")) as operator:
        operator.write(load_text(text.replace("hv8", "hv6").replace("hv9", "hv7")).require(), {})
    pki = site.hosts.issue(tmp_path / "hv6", "hv6")
    with contextlib.closing(Client(site.gates, host="hv6", pki_dir=pki)) as host:
        host.wait_for("assigned")
        host.report_joined_nics(
            [nic(100 + n)._replace(topology="assigned", name=f"vm{n}") for n in range(1, 30)]
        )
    rows = as_member(site, select("Member", host="hv6", network="web"))[0]["rows"]
    addresses = {row["name"]: row["ip"].removesuffix("/27") for row in rows}
    assert addresses.pop("vm29") in ("10.1.0.29", "10.1.0.30")
    assert addresses == entries


def test_an_upgrade_replaces_the_relay_that_listens_without_a_filter(site, tmp_path) -> None:
    member = site.members[0]
    server = IntentServer(member.settings)
    server.close_gate()
    old = (
        f"--remote=pssl:6641:{member.ip}",
        *tls_arguments(member.settings.pki_dir),
        f"relay:vswitchctl:{member.remote}",
    )
    server._ovsdb_server("intent-gate", *old).start()
    member.embedded.up_intent()
    with connected(site, tmp_path, "thief") as send:
        assert send(request(insert("Host", name="other")))[0]["result"][0]["error"] == "permission error"


def test_the_port_closes_when_the_relay_dies(site) -> None:
    member = site.members[0]
    server = IntentServer(member.settings)
    os.kill(server.gate.pid, signal.SIGKILL)
    until(lambda: server.filter.pid is None, "the filter has exited")
    member.embedded.up_intent()
    assert server.gate.pid and server.filter.pid


def test_the_members_use_the_newest_tls_version_that_their_server_knows(site) -> None:
    member = site.members[0]
    version = re.search(r"(\d+)\.(\d+)", run("ovsdb-server", "--version"))
    context = Identity(member.settings.pki_dir / "database").context()
    with (
        socket.create_connection((member.ip, 6643), 30) as plain,
        context.wrap_socket(plain, server_hostname=member.ip) as secured,
    ):
        assert secured.version() == ("TLSv1.3" if tuple(map(int, version.groups())) >= (3, 5) else "TLSv1.2")
