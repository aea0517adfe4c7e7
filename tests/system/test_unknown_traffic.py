"""No command calls traffic blocked, or a topology verified, if it cannot know."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import httpx

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

stack = fresh_stack

SITE = """
name: site
networks:
  left: {subnets: 10.1.0.0/24}
  middle: {subnets: 10.2.0.0/24}
  right: {subnets: 10.3.0.0/24}
  routed: {subnets: 10.4.0.0/24, gateway: 10.4.0.1}
  transit: {subnets: 10.5.0.0/24, gateway: 10.5.0.1}
  apart: {subnets: 10.9.0.0/24, dhcp: {resolvers: []}}
routers:
  edge: {networks: [routed, transit], routes: [{to: 10.3.0.0/24, via: 10.5.0.2}]}
acls: {closed: [{direction: in, action: deny}]}
nodes:
  br0: {kind: bridge}
  r1:
    kind: tun
    bridge: br0
    routes: [{to: default, via: 10.2.0.2}]
    interfaces:
      eth0: {network: left, ip: 10.1.0.1/24, port_security: false}
      eth1: {network: middle, ip: 10.2.0.1/24, port_security: false}
  r2:
    kind: namespace
    bridge: br0
    routes: [{to: 10.1.0.0/24, via: 10.2.0.1}]
    interfaces:
      eth0: {network: middle, ip: 10.2.0.2/24, port_security: false}
      eth1: {network: right, ip: 10.3.0.1/24, port_security: false}
      eth2: {network: transit, ip: 10.5.0.2/24, port_security: false}
  a: {kind: namespace, bridge: br0, routes: [{to: default, via: 10.1.0.1}],
      interfaces: {eth0: {network: left, ip: 10.1.0.11/24}}}
  b: {kind: namespace, bridge: br0, routes: [{to: default, via: 10.3.0.1}],
      interfaces: {eth0: {network: right, ip: 10.3.0.11/24}}}
  c: {kind: namespace, bridge: br0, interfaces: {eth0: {network: routed, ip: 10.4.0.11/24}}}
  shut: {kind: namespace, bridge: br0, interfaces: {eth0: {network: left, ip: 10.1.0.12/24, acls: closed}}}
  alone: {kind: namespace, bridge: br0, interfaces: {eth0: {network: apart, ip: 10.9.0.11/24}}}
expect:
  never:
    - {from: {network: left}, to: {network: right}}
    - {from: {network: left}, to: {network: apart}}
"""


def apply(stack: Stack, directory: Path, text: str) -> Path:
    file = directory / "site.yaml"
    file.write_text(text)
    stack.apply(file)
    return file


def test_traffic_that_an_endpoint_forwards_is_undecided(stack: Stack, tmp_path: Path) -> None:
    def history(source: str, target: str) -> str:
        return "\n" + stack.call("history", "site", "--from", source, "--to", target).stdout

    file = apply(stack, tmp_path, SITE)
    run("ip", "netns", "exec", "r2", "sysctl", "-qw", "net.ipv4.ip_forward=1")
    for source, target, address, next_hop in (
        ("a", "b", "10.3.0.11", "r1:eth0"),
        ("c", "b", "10.3.0.11", "r2:eth2"),
    ):
        until_pinged(source, address, "the endpoints forward the packet")
        assert f"reaches its next hop {next_hop}" in stack.cli("trace", source, target, code=1)
        assert "\nundecided" in history(source, target)
    until_pinged("a", "10.2.0.1", "the next hop replies at its other address")
    assert (
        "the network delivers the packet from a:eth0 to the port of r1:eth0, and would carry a reply"
        in stack.cli("trace", "a", "10.2.0.1")
    )
    assert "\nundecided" in history("a", "10.2.0.1")
    until_pinged("alone", "10.9.0.254", "the DNS service replies")
    assert "\nundecided" in history("alone", "10.9.0.254")

    for source, target in (("a", "shut"), ("alone", "b")):
        stack.cli("trace", source, target, code=2)
        assert "\nblocked" in history(source, target)

    for command in (("validate", str(file)), ("verify", "site")):
        lines = stack.call(*command).stdout.splitlines()
        to_right, to_apart = (line for line in lines if line.startswith("assertion holds"))
        assert "assuming that r2 and other endpoints do not forward it" in to_right
        assert "assuming" not in to_apart


def test_a_diagnosis_waits_for_a_restarted_daemon(stack: Stack, tmp_path: Path) -> None:
    """With this many bridges, the API replies before the first reconcile pass has ended."""
    bridges = "".join(f"  s{number}: {{kind: bridge}}\n" for number in range(100))
    apply(stack, tmp_path, SITE.replace("nodes:\n", f"nodes:\n{bridges}"))
    stack.kill_daemon()
    with stack.http() as client, ThreadPoolExecutor(1) as thread:

        def first_reply() -> httpx.Response | None:
            with suppress(httpx.TransportError):
                return client.post("/trace", json={"source": "a", "to": "r1:eth0"})
            return None

        starting = thread.submit(stack.cli, "up")
        reply = until(first_reply, "the daemon replies")
        starting.result()
    assert reply.json().get("delivered"), reply.text


def test_a_verification_that_can_trace_nothing_fails(stack: Stack, tmp_path: Path) -> None:
    text = "name: site\nnetworks: {lan: {subnets: 10.1.0.0/24}}\nnodes:\n  br0: {kind: bridge}\n"
    apply(stack, tmp_path, text)
    stack.cli("verify", "site")
    for number in (1, 2):
        nics = {f"52:54:00:00:00:0{number}": {"network": "lan", "ip": "auto"}}
        text += f"  vm{number}: {{kind: vm, domain: absent{number}, bridge: br0, interfaces: {nics}}}\n"
    file = tmp_path / "site.yaml"
    file.write_text(text)
    stack.cli("apply", str(file), "--yes", "--no-wait")
    assert "not proven: no packet could be traced" in stack.cli("verify", "site", code=1)
