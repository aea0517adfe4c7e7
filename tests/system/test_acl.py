"""ACLs with real packets: the documents' example, rules taken away, and a neighbour of the same addresses."""

import contextlib
import re
import time
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.database.clients import Client
from tests.support.scenarios.acl import (
    CLIENT,
    OTHER,
    RULE_80,
    SILENCE,
    TALK,
    WEB,
    ask,
    example,
    neighbour,
    pings,
    process,
    say,
    server,
    zones_of,
)
from tests.support.waiting import PATIENCE, until
from vswitchctl.topology.load import load

pytestmark = pytest.mark.both_datapaths

STREAM = """
import socket, sys, time
family = socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET
with socket.socket(family, socket.SOCK_DGRAM) as serving:
    serving.bind((sys.argv[1], int(sys.argv[2])))
    print("ready", flush=True)
    _, asker = serving.recvfrom(100)
    while True:
        serving.sendto(b"more", asker)
        time.sleep(0.005)
"""
HEAR = """
import socket, sys
family = socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET
with socket.socket(family, socket.SOCK_DGRAM) as hearing:
    hearing.connect((sys.argv[1], int(sys.argv[2])))
    hearing.send(b"question")
    for line in sys.stdin:
        hearing.settimeout(0)
        try:
            while hearing.recv(100):
                pass
        except BlockingIOError:
            pass
        hearing.settimeout(float(line.split()[0]))
        try:
            print(hearing.recv(100).decode(), flush=True)
        except TimeoutError:
            print("silence", flush=True)
"""


@pytest.mark.ci
@pytest.mark.parametrize("version", [0, 1], ids=["IPv4", "IPv6"])
def test_the_web_is_served_to_its_clients_and_nothing_else_is(
    web_acl: tuple[Stack, Path], version: int
) -> None:
    with server("web", 80, 8050, 8200), server("client", 80), server("other", 80):
        assert ask("client", WEB[version], 80) == "question"
        assert ask("client", WEB[version], 8050) == "question"
        assert ask("client", WEB[version], 8200, patience=SILENCE) == "silence"
        assert ask("other", WEB[version], 80, patience=SILENCE) == "silence"
        assert pings("other", WEB[version])
        assert (
            ask("web", CLIENT[version], 80, patience=SILENCE)
            == ask("other", CLIENT[version], 80, patience=SILENCE)
            == "silence"
        )
        assert not pings("other", CLIENT[version], SILENCE)
        assert ask("client", OTHER[version], 80) == "question"
        assert pings("client", OTHER[version])


@pytest.mark.parametrize("version", [0, 1], ids=["IPv4", "IPv6"])
def test_errors_about_a_connection_pass(web_acl: tuple[Stack, Path], version: int) -> None:
    """Nothing listens there: its kernel says so by ICMP, to a client whose interface nobody may open."""
    assert ask("client", OTHER[version], 9999, "udp") == "refused"


def test_a_rule_taken_away_ends_its_connections_and_no_other(web_acl: tuple[Stack, Path]) -> None:
    stack, file = web_acl
    with (
        server("web", 80, 443),
        process("client", TALK, WEB[0], "80") as ending,
        process("client", TALK, WEB[0], "443") as going_on,
    ):
        assert say(ending, "one") == "one" and say(going_on, "one") == "one"
        file.write_text(example().replace(RULE_80, ""))
        plan = stack.json("plan", str(file), "--flows", code=2)
        assert {change["entity"] for change in plan["changes"]} == {"web-acl/acls/web"}
        assert {change["action"] for change in plan["changes"]} == {"remove"}
        changed = time.monotonic()
        stack.apply(file)
        assert say(ending, "two", patience=SILENCE) == "silence"
        assert say(going_on, "two") == "two"
        assert ask("client", WEB[0], 80, patience=SILENCE) == "silence"
        age = time.monotonic() - changed
        ages = [
            float(said) for said in re.findall(r"duration=([\d.]+)s", stack.ofctl("dump-flows", "br-web"))
        ]
        assert min(ages) > age, "no flow was made anew"


@pytest.mark.parametrize("version", [0, 1], ids=["IPv4", "IPv6"])
def test_a_stream_ends_with_its_rule_though_who_asked_for_it_is_silent(
    web_acl: tuple[Stack, Path], version: int
) -> None:
    stack, file = web_acl
    rule = RULE_80.replace("tcp, ports: [80]", "udp, ports: [5004, 5006]")
    file.write_text(example().replace(RULE_80, RULE_80 + rule))
    stack.apply(file)
    address = WEB[version]
    with process("web", STREAM, address, "5004") as one, process("web", STREAM, address, "5006") as other:
        assert [one.stdout.readline(), other.stdout.readline()] == ["ready\n"] * 2  # type: ignore[union-attr]
        with (
            process("client", HEAR, address, "5004") as ending,
            process("client", HEAR, address, "5006") as going_on,
        ):
            assert say(ending, "") == say(going_on, "") == "more"
            file.write_text(example().replace(RULE_80, RULE_80 + rule.replace("5004, ", "")))
            stack.apply(file)
            until(
                lambda: say(ending, "", patience=SILENCE) == "silence",
                "the stream that is allowed no more has ended",
            )
            assert say(going_on, "") == "more"


def test_a_neighbour_of_the_same_addresses_notices_nothing(
    web_acl: tuple[Stack, Path], tmp_path: Path
) -> None:
    stack, _ = web_acl
    file = tmp_path / "blue.yaml"
    file.write_text(neighbour())
    stack.apply(file)
    zones = {
        line
        for bridge in ("br-web", "br-blue")
        for line in re.findall(r"load:(0x\w+)->NXM_NX_REG3\[0\.\.15\]", stack.ofctl("dump-flows", bridge))
    }
    assert len(zones) == 3, "each interface with ACLs has a zone of its own, whichever topology it is of"
    with server("web", 80, 8200), server("blue-web", 80, 8200):
        assert ask("client", WEB[0], 8200, patience=SILENCE) == "silence"
        assert ask("blue-client", WEB[0], 8200) == "question"
        assert ask("blue-other", WEB[0], 80) == "question"
        assert ask("other", WEB[0], 80, patience=SILENCE) == "silence"


def connections(stack: Stack, zone: int) -> list[str]:
    dump = appctl(stack, "dpctl/dump-conntrack", f"zone={zone}")
    return [line for line in dump.splitlines() if f"zone={zone}" in line]


def with_acls(**acls: str | None) -> str:
    """The example, with other ACLs at some of its interfaces."""
    data = yaml.safe_load(example())
    for node, names in acls.items():
        interface = data["nodes"][node]["interfaces"]["eth0"]
        interface.pop("acls", None)
        if names is not None:
            interface["acls"] = names
    return yaml.safe_dump(data, sort_keys=False)


def test_a_zone_that_gets_another_interface_holds_no_connection_of_the_old_one(
    web_acl: tuple[Stack, Path],
) -> None:
    stack, file = web_acl
    file.write_text(with_acls(web="web", client=None, other=None))
    stack.apply(file)
    ((old_port, zone),) = zones_of(stack, "br-web").items()
    with server("web", 80), process("client", TALK, WEB[0], "80") as talking:
        assert say(talking, "one") == "one"
        file.write_text(with_acls(web=None, client=None, other=None))
        stack.apply(file)
        assert zones_of(stack, "br-web") == {}
        assert say(talking, "two") == "two"
        assert connections(stack, zone), "they would be there for the next one"
        file.write_text(with_acls(web=None, client=None, other="web"))
        stack.apply(file)
        ((port, again),) = zones_of(stack, "br-web").items()
        assert port != old_port and again == zone
        assert connections(stack, zone) == []
        assert say(talking, "three") == "three"


def tcp_connections(stack: Stack, zone: int) -> set[str]:
    """Other entries, such as those of IPv6's own multicasts, come and expire by themselves."""
    return {line for line in connections(stack, zone) if line.startswith("tcp,")}


@pytest.mark.parametrize("deleted", ["topology", "node"])
def test_an_interface_inherits_no_connection_from_a_deleted_one_of_the_same_name(
    web_acl: tuple[Stack, Path], tmp_path: Path, deleted: str
) -> None:
    stack, file = web_acl
    # The userspace datapath would drop its whole table together with its last bridge.
    (tmp_path / "other.yaml").write_text("name: other\nnodes: {br-other: {kind: bridge}}\n")
    stack.apply(tmp_path / "other.yaml")
    with server("web", 80):
        assert ask("client", WEB[0], 80) == "question"
    zones = set(zones_of(stack, "br-web").values())
    assert all(tcp_connections(stack, zone) for zone in zones)
    if deleted == "topology":
        stack.cli("destroy", "web-acl", "--yes")
    else:
        document = yaml.safe_load(example())
        document |= {"nodes": {"br-web": {"kind": "bridge"}}, "links": [], "acls": {}, "groups": {}}
        (tmp_path / "empty.yaml").write_text(yaml.safe_dump(document))
        stack.apply(tmp_path / "empty.yaml")
    stack.apply(file)
    assert set(zones_of(stack, "br-web").values()) == zones
    assert not any(tcp_connections(stack, zone) for zone in zones)


def test_a_daemon_that_starts_anew_empties_no_zone(web_acl: tuple[Stack, Path]) -> None:
    stack, file = web_acl
    with server("web", 80), process("client", TALK, WEB[0], "80") as talking:
        assert say(talking, "one") == "one"
        before = {zone: tcp_connections(stack, zone) for zone in zones_of(stack, "br-web").values()}
        assert any(before.values())
        stack.kill_daemon()
        stack.cli("up")
        stack.apply(file)
        for zone, lines in before.items():
            assert tcp_connections(stack, zone) >= lines
        assert say(talking, "two") == "two"


def test_what_a_rule_was_hit_by_outlasts_its_last_port_and_the_daemon_but_no_edit(
    web_acl: tuple[Stack, Path],
) -> None:
    stack, file = web_acl
    unused = with_acls(web=None, client=None, other=None)

    def hits() -> int:
        rules = stack.json("acls")
        return next(int(one["packets"]) for one in rules if (one["acl"], one["number"]) == ("web", 4))

    def measured() -> float:
        with stack.http() as http:
            text = http.get("http://vswitchctl/metrics").raise_for_status().text
        series = r'^vswitchctl_acl_rule_packets_total\{.*acl="web",.*rule="4".*\} (.+)$'
        (value,) = re.findall(series, text, re.MULTILINE)
        return float(value)

    def apply(text: str) -> None:
        file.write_text(text)
        stack.apply(file)

    def restart(meanwhile: Callable[[], object] = lambda: None) -> None:
        stack.kill_daemon()
        meanwhile()
        stack.cli("up")
        until(lambda: stack.in_sync("web-acl"), "it is taken up again")

    def write(text: str) -> None:
        """As the daemon of another host does."""
        file.write_text(text)
        document = load(file)
        assert document.topology is not None
        with contextlib.closing(Client(f"unix:{stack.run_dir}/intent.sock", timeout=PATIENCE)) as database:
            database.write(document.topology, {})

    edited = unused.replace("- 80\n", "- 81\n")
    for edit in (apply, lambda text: restart(lambda: write(text))):
        with server("web", 80):
            assert ask("client", WEB[0], 80) == "question"
            until(lambda: hits() >= 3, "a connection is counted")
            appctl(stack, "revalidator/purge")  # The datapath may not have reported the last packets yet.
            before = hits()
            apply(unused)
            assert hits() == before
            restart()
            assert hits() == before
            assert measured() == before
            apply(example())
            assert ask("client", WEB[0], 80) == "question"
            until(lambda: hits() >= before + 3, "it goes on from there")  # noqa: B023
        apply(unused)
        edit(edited)
        assert hits() == 0
        apply(example())
