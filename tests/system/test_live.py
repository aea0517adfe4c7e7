"""`trace --live`: real packets that are dropped, each with the rule and the line that decided."""

import json
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.support.commands import run
from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import CLIENT, OTHER, WEB, apply_lan, pings, process
from tests.support.scenarios.reject import example as rejecting
from tests.support.traffic.background_ping import pinging

LIE = "10.1.0.66"


TAGGED = """
import socket, sys, threading
frame = bytes.fromhex(
    "020000000007 020000000001 8100 0007 0800 4500001c 00000000 4001 6edd 0a070001 0a070002 0800f7ff00000000"
)
with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as raw:
    raw.bind(("eth0", 0))
    stop = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), stop.set()), daemon=True).start()
    while not stop.wait(0.1):
        raw.send(frame.ljust(64, bytes(1)))
"""
"""Echo requests with VLAN tag 7."""


def live(stack: Stack, *arguments: str, count: int = 1) -> list[dict[str, Any]]:
    done = stack.call("trace", "--live", *arguments, "--count", str(count), "--timeout", "60", "--json")
    assert done.returncode == 2, done.stdout + done.stderr + stack.log()
    return [json.loads(line) for line in done.stdout.splitlines()]


def line_of(file: Path, text: str) -> int:
    return next(n for n, line in enumerate(file.read_text().splitlines(), 1) if text in line)


def test_packets_that_a_rule_drops(web_acl: tuple[Stack, Path]) -> None:
    stack, file = web_acl
    source = f"{file}:{line_of(file, 'direction: in, action: deny')}"
    with pinging("other", CLIENT[0]):
        for arguments in (
            ("other",), ("other", "client"), ("other", CLIENT[0]), ("--packet", f"icmp,ip_dst={CLIENT[0]}"),
            ("br-web", "--packet", f"in_port={port_of(stack, 'other:eth0')},ip"),
        ):  # fmt: skip
            (found,) = live(stack, *arguments)
            assert found["sentence"] == f"blocked by acl closed rule 1 ({source})"
            assert (found["entered"], found["bridge"], found["table"]) == ("other:eth0", "br-web", "acl_to")
            assert (found["entity"], found["rule"], found["source"]) == ("web-acl/acls/closed", 1, source)
            assert (found["topology"], found["tenant"], found["verdict"]) == ("web-acl", "red", "blocked")
            assert {f"nw_src={OTHER[0]}", f"nw_dst={CLIENT[0]}", "icmp_type=8"} <= set(
                found["packet"].split(",")
            )
        dump = (stack, "dpctl/dump-flows", "-m")
        narrow = appctl(*dump, f"filter=ip,nw_src={OTHER[0]},nw_dst={CLIENT[0]}")
        assert narrow.count("actions:drop") == 1, "as a large cache is asked"
        others = appctl(*dump, f"filter=ipv6,ipv6_src={OTHER[1]},ipv6_dst={CLIENT[1]}")
        assert "eth_type(0x0800)" not in others, "a filter leaves out what it is not about"
        many = live(stack, "other", count=3)
        assert len({view["packet"] for view in many}) == 1
        assert [view["packets"] for view in many] == sorted({view["packets"] for view in many}), (
            "it counts on"
        )
        assert all(0 < view["packets_per_second"] < 50 for view in many)


def port_of(stack: Stack, end: str) -> str:
    (found,) = (view["name"] for view in stack.json("show", "ports") if end in view["entity"])
    return str(found)


def test_packets_that_port_security_drops(web_acl: tuple[Stack, Path]) -> None:
    stack, file = web_acl
    run("ip", "netns", "exec", "other", "ip", "address", "add", f"{LIE}/32", "dev", "eth0")
    assert pings("other", WEB[0]), "so it knows the MAC to send to"
    with pinging("other", WEB[0], "-I", LIE):
        (found,) = live(stack, "--packet", f"ip_src={LIE}")
    line = line_of(file, "  other:") + 3
    assert found["sentence"] == (
        f"dropped by port security: endpoint other:eth0 may not send from IP address {LIE}; "
        f"the endpoint may use {OTHER[0]} ({file}:{line})"
    )
    assert found["table"] == "source_address" and found["verdict"] == "dropped"


def test_packets_of_an_unknown_network(web_acl: tuple[Stack, Path]) -> None:
    stack, file = web_acl
    with process("other", TAGGED):
        (found,) = live(stack, "other", "--packet", "icmp,dl_vlan=7")
    assert found["sentence"].startswith(
        f"dropped on bridge br-web: no network accepts frames with VLAN tag 7 from other:eth0 ({file}:"
    )
    assert found["table"] == "classify" and "dl_vlan=7" in found["packet"]


def test_packets_that_a_rule_rejects_and_those_of_another_bridge(stack: Stack, tmp_path: Path) -> None:
    """`other` enters at br-b, where `web` is; `client` at br-a, on the other side of a patch."""
    file = tmp_path / "web-told.yaml"
    apply_lan(stack, file, rejecting())
    line = line_of(file, "{direction: in, action: reject, log: true}")
    for namespace, entered in (("other", "other:eth0"), ("client", "client:eth0")):
        with pinging(namespace, WEB[0]):
            (found,) = live(stack, namespace, "web", "--packet", "icmp")
        assert found["sentence"] == f"rejected by acl web rule 2 ({file}:{line})"
        assert (found["entered"], found["bridge"], found["rule"]) == (entered, "br-b", 2)


def test_what_is_not_dropped_is_not_shown(web_acl: tuple[Stack, Path]) -> None:
    stack, _ = web_acl
    with pinging("other", WEB[0]):
        done = stack.call("trace", "--live", "other", "--packet", "icmp", "--timeout", "3")
    assert (done.returncode, done.stdout) == (0, "no packets were dropped in 3 seconds\n"), done.stderr


def test_the_stream_over_rest_and_its_reader_killed_leave_nothing_behind(web_acl: tuple[Stack, Path]) -> None:
    stack, _ = web_acl
    before = sorted(stack.ofctl("--no-stats", "dump-flows", "br-web").splitlines())
    argv = [sys.executable, "-m", "vswitchctl.cli.main", "trace", "--live", "--timeout", "600", "--json"]
    with (
        pinging("other", CLIENT[0]),
        stack.http() as http,
        subprocess.Popen(argv, env=stack.env, stdout=subprocess.PIPE, text=True) as killed,
    ):
        assert killed.stdout is not None and json.loads(killed.stdout.readline())["packets"] >= 1
        killed.send_signal(signal.SIGKILL)
        query = {"source": "other", "count": 2, "timeout": 60}
        with http.stream("GET", "/trace/live", params=query) as answer:
            assert answer.headers["content-type"] == "application/x-ndjson"
            views = [json.loads(text) for text in answer.iter_lines() if text]
        assert len(views) == 2 and {view["entered"] for view in views} == {"other:eth0"}
        for query, status, said in (
            ({"source": "nobody"}, 404, "endpoint 'nobody' does not exist"),
            ({"packet": "tcpp"}, 400, "does not have the form FIELD=VALUE"),
            ({"packet": "in_port=3"}, 400, "in_port requires a bridge as the source"),
            ({"count": 0}, 422, "does not match the schema"),
        ):
            refused = http.get("/trace/live", params=query)
            assert (refused.status_code, said in refused.text) == (status, True), refused.text
    assert sorted(stack.ofctl("--no-stats", "dump-flows", "br-web").splitlines()) == before
    stack.kill_daemon()
    assert sorted(stack.ofctl("--no-stats", "dump-flows", "br-web").splitlines()) == before
    stack.cli("up")


def test_lines_that_move_touch_no_flow_and_are_told_from_then_on(web_acl: tuple[Stack, Path]) -> None:
    stack, file = web_acl
    text = file.read_text()
    generation = stack.get("/topologies/web-acl")["view"]["generation"]

    def ages() -> list[float]:
        return [float(age) for age in re.findall(r"duration=([\d.]+)s", stack.ofctl("dump-flows", "br-web"))]

    before = ages()
    file.write_text("# a line above\n" + text.replace("acls:\n  web:", "acls:\n\n  web:"))
    assert stack.json("plan", str(file))["changes"] == []
    stack.apply(file)
    views = stack.json("acls", "web")
    first = line_of(file, "protocol: icmp, icmp_type: 8")
    assert [view["source"] for view in views] == [f"{file}:{first + n}" for n in range(4)]
    assert {view["source"] for view in stack.json("flows", "--acl", "web", "--rule", "4")} == {
        f"{file}:{first + 3}"
    }
    (shown,) = [view for view in stack.json("show", "topologies") if view["name"] == "web-acl"]
    assert shown["generation"] == shown["applied"] == generation + 1, "the new text is a generation"
    after = ages()
    assert len(after) == len(before) and min(after) > min(before), "no flow was made anew"
    alone = file.with_name("alone.yaml")
    alone.write_text("\n- {direction: in, action: allow}\n\n- {direction: in, action: deny, protocol: tcp}\n")
    stack.cli("acl", "set", "web-acl", "web", str(alone))
    assert [view["source"] for view in stack.json("acls", "web")] == [f"{alone}:2", f"{alone}:4"]


def test_flows_of_a_host_by_its_name(web_acl: tuple[Stack, Path]) -> None:
    stack, _ = web_acl
    (host,) = stack.json("show", "hosts")
    mine = stack.json("flows", "--host", host["name"], "--table", "acl_to")
    assert mine == stack.json("flows", "--table", "acl_to") or len(mine) == len(
        stack.json("flows", "--table", "acl_to")
    )
    done = stack.call("flows", "--host", f"{host['name']}x")
    assert done.returncode == 1 and host["name"] in done.stderr and "unknown host" in done.stderr
