"""A loop on the LAN behind an uplink, of a Linux bridge with two ports joined by a cable."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import inside, run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider
from tests.support.traffic import frames
from tests.support.waiting import until

stack = fresh_stack

MOST = 20
"""Broadcasts a second that the uplink lets in, and as many multicasts."""

LOOPED = f"""
name: looped
tenants: {{red: {{}}}}
networks: {{office: {{tenant: red, subnets: [10.9.0.0/24]}}}}
nodes:
  lo-a: {{kind: bridge}}
  wan: {{kind: uplink, interface: wan0, network: office, storm: {{broadcast: {MOST}, multicast: {MOST}}}}}
  desk: {{kind: namespace, tenant: red, interfaces: {{eth0: {{network: office, ip: 10.9.0.1/24}}}}}}
links:
  - {{ends: [wan, lo-a]}}
  - {{ends: ["desk:eth0", lo-a]}}
"""


@contextmanager
def lan() -> Iterator[str]:
    """A switch in a namespace, with both ends of an unplugged cable, which carries 100 kbit/s."""
    with outsider("lan", "wan0", "10.9.0.254/24"):
        inside("ip", "link", "add", "sw", "type", "bridge", "stp_state", "0", namespace="lan")
        inside("ip", "link", "add", "cable0", "type", "veth", "peer", "name", "cable1", namespace="lan")
        for port in ("cable0", "cable1"):
            rate = ("rate", "100kbit", "burst", "2kb", "latency", "2s")
            inside("tc", "qdisc", "add", "dev", port, "root", "tbf", *rate, namespace="lan")
        for port in ("eth0", "cable0", "cable1"):
            inside("ip", "link", "set", port, "master", "sw", namespace="lan")
        for device in ("sw", "cable1"):
            inside("ip", "link", "set", device, "up", namespace="lan")
        yield "lan"


def received() -> int:
    """Packets that the desk has received."""
    path = "/sys/class/net/eth0/statistics/rx_packets"
    return int(run("ip", "netns", "exec", "desk", "cat", path))


def test_a_loop_outside_is_named_and_the_storm_limit_holds(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "looped.yaml"
    file.write_text(LOOPED)
    with lan() as name:
        stack.apply(file)
        inside("ip", "link", "set", "cable0", "up", namespace=name)
        run("ip", "netns", "exec", "desk", "ping", "-c", "3", "-W", "1", "10.9.0.77", check=False)
        until(lambda: stack.json("events", "--kind", "loop.found"), f"the loop is seen: {stack.json('macs')}")
        (event,) = stack.json("events", "--kind", "loop.found")
        assert (event["entity"], event["fields"]["network"]) == ("nodes/wan", "office")
        (finding,) = [one for one in stack.get("/doctor") if one["check"] == "loops"]
        assert (finding["level"], finding["source"]) == ("error", f"{file}:7")
        assert "come back through the uplink" in finding["found"]
        assert not [one for one in stack.get("/doctor") if one["check"] == "doubled"], "no second machine"
        assert stack.json("events", "--kind", "mac.duplicate") == []

        before, began = received(), time.monotonic()
        time.sleep(3)
        rate = (received() - before) / (time.monotonic() - began)
        assert rate < 2 * MOST * 1.5, "broadcasts and multicasts"
        assert int(inside("cat", "/sys/class/net/cable1/statistics/rx_packets", namespace=name)) > 300


def test_bpdus_are_named_and_those_of_endpoints_go_no_further(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "looped.yaml"
    file.write_text(LOOPED)
    loops = stack.json("events", "--kind", "loop.found")
    with lan() as name:
        stack.apply(file)
        inside("ip", "link", "set", "sw", "type", "bridge", "stp_state", "1", namespace=name)
        inside("ip", "link", "set", "cable0", "up", namespace=name)
        until(lambda: stack.json("events", "--kind", "bpdu.seen"), "the uplink's BPDUs are seen")
        mac = run("ip", "netns", "exec", "desk", "cat", "/sys/class/net/eth0/address").strip()
        bpdu = frames.ethernet(mac, "01:80:c2:00:00:00", 38, bytes.fromhex("424203") + bytes(35))
        with frames.packet_socket(name, "eth0") as outside, frames.packet_socket("desk", "eth0") as desk:
            fence = frames.ethernet(mac, frames.BROADCAST, frames.EXPERIMENT, b"fence")
            for frame in (bpdu, fence):
                desk.send(frame)
            assert bpdu not in frames.heard_until(outside, fence)
        until(lambda: len(stack.json("events", "--kind", "bpdu.seen")) > 1, "the endpoint's BPDU is seen")
        found = {
            one["entity"]: (one["level"], one["source"])
            for one in stack.get("/doctor")
            if one["check"] == "spanning tree"
        }
        assert found == {"nodes/wan": ("ok", f"{file}:7"), "interfaces/desk:eth0": ("warning", f"{file}:8")}
        assert stack.json("events", "--kind", "loop.found") == loops, "spanning tree has blocked it"
