"""MACs, connections, meters and queues of a real switch, held against Open vSwitch's own tools."""

import re
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.paths import TOPOLOGIES
from tests.support.scenarios.acl import (
    CLIENT,
    TALK,
    WEB,
    neighbour,
    pings,
    process,
    say,
    server,
)
from tests.support.scenarios.rate_limits import example as limits
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths


def lines(stack: Stack) -> list[str]:
    """Every connection, as ovs-appctl prints it."""
    return appctl(stack, "dpctl/dump-conntrack").splitlines()


def zone_of(line: str) -> int:
    """Return the zone of a connection. Those of the host itself are in zone 0, which is not printed."""
    found = re.search(r"zone=(\d+)", line)
    return int(found[1]) if found else 0


def as_documented(stack: Stack, command: str) -> None:
    """The remark behind a command in the documents is what it prints, columns aside."""
    (remark,) = documents.remarks(command)
    printed = " ".join(stack.cli(*command.split()[1:]).split())
    assert remark in printed, printed


def delete(stack: Stack, **query: object) -> httpx.Response:
    with stack.http() as http:
        return http.delete("/connections", params=query)  # type: ignore[arg-type]


def test_connections_are_those_of_conntrack_and_end_one_by_one(web: Stack, tmp_path: Path) -> None:
    (tmp_path / "blue.yaml").write_text(neighbour())
    web.apply(tmp_path / "blue.yaml")
    with (
        server("web", 80, 443),
        server("blue-web", 80),
        process("client", TALK, WEB[0], "80") as ending,
        process("client", TALK, WEB[0], "443") as going_on,
        process("blue-client", TALK, WEB[0], "80") as blue,
    ):
        assert [say(one, "one") for one in (ending, going_on, blue)] == ["one"] * 3
        assert pings("client", WEB[0]) and pings("client", WEB[1])
        views = web.json("conns")
        zones = {view["zone"] for view in views}
        assert len(views) == len([line for line in lines(web) if zone_of(line) in zones])
        assert {view["topology"] for view in views} == {"web-acl", "blue"}
        (view,) = web.json("conns", "web-acl/web", "--port", "80", "--state", "established")
        assert (view["direction"], view["tenant"], view["acls"]) == ("in", "red", ["web"])
        assert view["source"] == f"{tmp_path}/web-acl.yaml:10" and view["timeout"] > 0
        assert (view["original"]["source"], view["original"]["destination_port"]) == (CLIENT[0], 80)
        (view,) = web.json("conns", "--tenant", "blue", "--protocol", "tcp")
        assert (view["interface"], view["network"]) == ("blue-web:eth0", "blue-web")
        kinds = {view["protocol"] for view in web.json("conns", "client", "--address", "fd00:1::/64")}
        assert "icmpv6" in kinds and "tcp" not in kinds

        # One connection ends, on both interfaces; a later packet of it opens it anew, for the rule is there.
        assert delete(web).status_code == 400
        before = len([line for line in lines(web) if "dport=80)" in line])
        done = delete(web, topology="web-acl", port=80).json()
        assert done == {"flushed": 2, "left": 0, "reason": ""}
        assert len([line for line in lines(web) if "dport=80)" in line]) == before - 2
        assert say(going_on, "two") == "two" and say(blue, "two") == "two" and say(ending, "two") == "two"

        # What Open vSwitch 3.1 cannot end by itself is left, and it lives on.
        pid = (web.rundir / "ovs-vswitchd.pid").read_text()
        assert pings("client", WEB[1]) and pings("client", WEB[0])
        done = delete(web, interface="client", address="fd00:1::/64", protocol="icmpv6").json()
        assert (
            done["flushed"] == 0
            and done["left"] > 0
            and "all connections of the interface at once" in done["reason"]
        )
        done = delete(web, interface="client", protocol="icmp").json()
        assert done["flushed"] > 0 and done["left"] == 0
        assert web.json("conns", "client", "--protocol", "icmp") == []
        assert pings("client", WEB[0])
        as_documented(web, "vswitchctl conns client")
        said = web.cli("conns", "client", "--flush", "--yes")
        assert re.fullmatch(r"\d+ connections? deleted\n", said)
        assert web.json("conns", "client") == []
        assert web.json("conns", "web") != [] and web.json("conns", "blue-web") != []
        assert (web.rundir / "ovs-vswitchd.pid").read_text() == pid
    refused = web.call("conns", "other")
    assert refused.returncode == 1 and "only for interfaces with ACLs" in refused.stderr
    assert "endpoint 'wbe' does not exist" in web.call("conns", "wbe").stderr


def macs(stack: Stack, *arguments: str) -> list[Any]:
    return list(stack.json("macs", *arguments))


def test_macs_are_declared_where_they_are_attached_and_learned_where_they_came_in(stack: Stack) -> None:
    stack.apply(TOPOLOGIES / "two-tenants.yaml")
    (view,) = [v for v in macs(stack, "--tenant", "red") if v["port"] == "red-web1:eth0"]
    address = run("ip", "netns", "exec", "red-web1", "cat", "/sys/class/net/eth0/address").strip()
    assert (view["mac"], view["bridge"], view["kind"]) == (address, "br-a", "declared")
    assert view["ip"] == ["10.1.0.11", "2001:db8:1::11"]
    assert stack.vsctl("get", "Interface", view["device"], "ofport") == str(view["ofport"])
    assert view["source"].startswith(f"{TOPOLOGIES / 'two-tenants.yaml'}:")
    run("ip", "link", "add", "stray", "link", "lan0", "type", "macvlan")
    run("ip", "link", "set", "stray", "up")
    try:
        stray = run("cat", "/sys/class/net/stray/address").strip()
        run("ip", "address", "add", "10.1.0.99/24", "dev", "stray")
        run("ping", "-c", "1", "-W", "1", "-I", "stray", "10.1.0.12", check=False)

        def learned() -> list[Any]:
            return macs(stack, stray)

        until(lambda: any(view["port"] == "lan0" for view in learned()), "the stray was learned behind lan0")
        views = learned()
        assert {view["kind"] for view in views} == {"learned"}
        assert all(
            view["network"] == "red-web" and view["age"] >= 0 and view["ageing"] == 300 for view in views
        )
        dumped = stack.ofctl("dump-flows", "br-b", "table=81")
        assert dumped.count(f"dl_dst={stray}") == len([view for view in views if view["bridge"] == "br-b"])
        assert macs(stack, stray, "--tenant", "blue") == [] == macs(stack, stray, "--kind", "declared")
    finally:
        run("ip", "link", "del", "stray")
    assert "bridge 'br-x' does not exist" in stack.call("macs", "--bridge", "br-x").stderr


def test_meters_count_what_they_drop_and_queues_of_others_are_shown(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "limits.yaml"
    file.write_text(limits())
    stack.apply(file)
    views = stack.json("meters", "br-fast")
    told = re.findall(r"meter=(\d+)", stack.ofctl("dump-meters", "br-fast"))
    assert [view["id"] for view in views] == sorted(map(int, told))
    (voice,) = [
        view for view in views if (view["entity"], view["limits"]) == ("interfaces/client:eth0", "packets")
    ]
    assert (voice["direction"], voice["unit"], voice["rate"]) == ("out", "pps", 500)
    assert voice["source"].startswith(f"{file}:")
    run(
        "ip", "netns", "exec", "client", "ping", "-q", "-f", "-c", "2000", "-W", "1", "10.1.0.22", check=False
    )

    def dropped() -> int:
        (view,) = [one for one in stack.json("meters") if one["id"] == voice["id"]]
        return int(view["dropped_packets"])

    until(lambda: dropped() > 0, "the meter dropped what was too much")
    witness = re.search(
        rf"meter:{voice['id']} .*?\n0: packet_count:(\d+)", stack.ofctl("meter-stats", "br-fast"), re.S
    )
    assert witness is not None and int(witness[1]) == dropped()
    remark = "br-fast 65545 client:eth0 packets out: 500 packets/s 125 packets"
    assert remark in " ".join(stack.cli("meters").split())
    assert documents.remarks("vswitchctl meters br-fast") == [remark]

    assert {(view["qos"], view["foreign"]) for view in stack.json("meters", "--queues")} == {
        ("linux-noop", False)
    }
    port = stack.json("macs", "--bridge", "br-fast")[0]["device"]
    stack.vsctl(
        "set",
        "Port",
        port,
        "qos=@q",
        "--",
        "--id=@q",
        "create",
        "QoS",
        "type=linux-htb",
        "queues:3=@three",
        "--",
        "--id=@three",
        "create",
        "Queue",
        "other_config:max-rate=1000000",
    )

    def queues() -> list[Any]:
        return [one for one in stack.json("meters", "--queues") if one["port"] == port and one["foreign"]]

    until(queues, "the queue of others is seen")
    (view,) = queues()
    assert (view["queue"], view["foreign"], view["config"]) == (3, True, {"max-rate": "1000000"})
    assert "foreign" in stack.cli("meters", "--queues")
    stack.vsctl("clear", "Port", port, "qos")
