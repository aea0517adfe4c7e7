"""The log of ACLs with real packets: what makes a line, what does not, and how many there are."""

import re
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.printed_lines import Lines
from tests.support.scenarios.acl import CLIENT, OTHER, SILENCE, WEB, ask, inside, process, server
from tests.support.scenarios.reject import closes_at_once, example, told
from tests.support.traffic.pings import ping
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

__all__ = ["told"]
"""A fixture: the topology with rules that reject, applied."""


def with_rules(acl: str, **changes: Any) -> str:
    """The example with keys of every rule of an ACL changed."""
    data = yaml.safe_load(example())
    data["acls"][acl] = [{**rule, **changes} for rule in data["acls"][acl]]
    return yaml.safe_dump(data, sort_keys=False)


def lines(told: tuple[Stack, Path], acl: str) -> list[dict[str, Any]]:
    """Return the lines about this test's file, because the daemon also keeps those of earlier tests."""
    stack, file = told
    return [line for line in stack.json("acls", acl, "--log") if line["source"].startswith(f"{file}:")]


def test_the_documents_say_what_is_logged(told: tuple[Stack, Path]) -> None:
    stack, file = told
    assert "Packet filtered" in ping("other", WEB[0])
    said = "web-told/web 2 reject in web:eth0: icmp type 8 code 0 10.1.0.22 > 10.1.0.11"
    assert documents.remarks("vswitchctl acls web --log") == [f"{said} (web-told.yaml:23)"]

    def logged() -> list[str]:
        return [line.partition(" ")[2] for line in stack.cli("acls", "web", "--log").splitlines()]

    until(lambda: f"{said} ({file}:23)" in logged(), "it is logged")
    (line,) = [line for line in lines(told, "web-told/web") if "icmp type 8" in line["packet"]]
    assert (line["acl"], line["rule"], line["verdict"], line["bridge"]) == ("web", 2, "reject", "br-b")
    assert lines(told, "client") == []
    wanted = (
        "acl=web-told/web rule=2 verdict=reject direction=in interface=web:eth0 bridge=br-b "
        f'packet="icmp type 8 code 0 10.1.0.22 > 10.1.0.11" source="{file}:23"'
    )
    until(lambda: wanted in stack.log(), "it is in the daemon's log")
    stack.cli("plan", str(file))  # what was read back is what was compiled: nothing is left to do


def test_of_a_connection_that_is_allowed_its_first_packet_is_logged(told: tuple[Stack, Path]) -> None:
    stack, file = told
    file.write_text(with_rules("web", log=True))
    stack.apply(file)
    with server("web", 80):
        for version in (0, 1):
            for _ in range(2):
                assert ask("client", WEB[version], 80) == "question"

    def logged() -> list[str]:
        return [line["packet"] for line in lines(told, "web") if line["rule"] == 1]

    until(lambda: len(logged()) >= 4, "each connection has its line")
    found = logged()
    assert [packet.partition(":")[0] for packet in found[:2]] == [f"tcp {CLIENT[0]}"] * 2
    assert [packet.partition("]")[0] for packet in found[2:]] == [f"tcp [{CLIENT[1]}"] * 2
    assert all(packet.endswith(":80") for packet in found)
    # ovs-vswitchd counts what its datapath has passed twice a second.
    every = "all of them count; SYN, ACK and data of each"
    until(lambda: stack.json("acls", "web")[0]["packets"] >= 4 * 3, every)


SEND = """
import socket, sys, time
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
    asking.connect((sys.argv[1], 53))
    asking.settimeout(5)
    for _ in range(int(sys.argv[2])):
        asking.send(b"x")
        if sys.argv[3] == "answered":
            asking.recv(10)
        time.sleep(0.1)  # so that each is a packet by itself to the switch
"""
RECEIVE = """
import socket, sys
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as answering:
    answering.bind(("0.0.0.0", 53))
    print("ready", flush=True)
    while True:
        data, asker = answering.recvfrom(10)
        if sys.argv[1] == "answered":
            answering.sendto(data, asker)
"""


@pytest.mark.parametrize("answers", ["silent", "answered"])
def test_of_a_udp_flow_one_line_is_made_answered_or_not(told: tuple[Stack, Path], answers: str) -> None:
    """Conntrack calls a flow new until it is answered, as syslog and media streams never are."""
    stack, file = told
    file.write_text(with_rules("web", action="allow", protocol="udp", ports=[53], log=True))
    stack.apply(file)
    with process("web", RECEIVE, answers) as receiving:
        assert receiving.stdout is not None
        assert receiving.stdout.readline() == "ready\n"
        run(*inside("other", SEND, WEB[0], "3", answers))
        run(*inside("other", SEND, WEB[0], "1", "unasked"))  # what a bridge sends up comes in order
    until(lambda: len(lines(told, "web")) > 1, "lines of what was sent")
    ports = [re.findall(r":(\d+) >", line["packet"])[0] for line in lines(told, "web")]
    assert len(ports) == len(set(ports)) == 2, "one for each sender's port"


def test_what_a_sender_s_own_rule_denies_is_logged_at_its_interface(told: tuple[Stack, Path]) -> None:
    stack, file = told
    file.write_text(with_rules("client", log={"rate": 1000}))
    stack.apply(file)
    with server("other", 25):
        assert closes_at_once("client", OTHER[1], 25)

    def by_rule(number: int) -> list[dict[str, Any]]:
        return [line for line in lines(told, "client") if line["rule"] == number]

    until(lambda: by_rule(2), "it is logged")
    (line,) = by_rule(2)
    assert (line["verdict"], line["direction"], line["interface"]) == ("reject", "out", "client:eth0")
    assert (line["bridge"], line["description"]) == ("br-a", "no mail")
    assert ask("other", CLIENT[0], 80, patience=SILENCE) == "silence"
    until(lambda: by_rule(1), "so is what is denied")
    denied = by_rule(1)
    assert all(line["verdict"] == "deny" and line["direction"] == "in" for line in denied)


def test_a_burst_makes_no_more_lines_than_the_rule_s_rate(told: tuple[Stack, Path]) -> None:
    """Ten thousand datagrams at once, at ten lines a second."""
    burst = "import socket\ns=socket.socket(socket.AF_INET,socket.SOCK_DGRAM)\n"
    burst += f"for n in range(10000): s.sendto(b'x',('{WEB[0]}',5000+n%1000))"
    started = time.monotonic()
    run(*inside("other", burst))
    until(lambda: lines(told, "web"), "a line of the burst")
    found = lines(told, "web")
    assert len(found) <= 10 + 10 * (time.monotonic() - started)

    def left_out() -> bool:
        closes_at_once("other", WEB[0], 81)
        return any(line["left_out"] for line in lines(told, "web"))

    until(left_out, "a later line counts those left out")


def test_follow_shows_lines_as_packets_come(told: tuple[Stack, Path]) -> None:
    stack, file = told
    argv = [sys.executable, "-m", "vswitchctl.cli.main", "acls", "--log", "--follow"]
    with subprocess.Popen(argv, env=stack.env, stdout=subprocess.PIPE, text=True) as following:
        try:
            shown = Lines(following.stdout)
            for address in WEB:
                ping("other", address)
                words = ("type", address, str(file))
                shown.next(lambda line: all(word in line for word in words), f"a ping to {address}")  # noqa: B023
        finally:
            following.kill()


def test_without_the_daemon_nothing_is_logged_and_nothing_else_changes(told: tuple[Stack, Path]) -> None:
    stack, file = told
    file.write_text(with_rules("web", log=True))
    stack.apply(file)
    with server("web", 80):
        stack.kill_daemon()
        assert ask("client", WEB[0], 80) == "question"
        assert ask("client", WEB[0], 81, patience=SILENCE) == "silence"
        stack.cli("up")
        assert ask("client", WEB[0], 80) == "question"
    until(lambda: lines(told, "web"), "the log goes on")
    assert lines(told, "web")[0]["number"] == 1
