"""A trace follows a reply from one router through the exit host to a sender behind another router."""

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.scenarios.acl import SILENCE, pings
from tests.support.scenarios.rented_server import ROUTED, provider
from tests.support.traffic.pings import until_pinged

TOPOLOGY = f"""
name: t
networks:
  office: {{subnets: 10.1.0.0/24, gateway: 10.1.0.1}}
  web: {{subnets: 10.2.0.0/24, gateway: 10.2.0.1}}
routers:
  first: {{networks: office, through_host: true}}
  second: {{networks: web, through_host: true, floating: {{{ROUTED}: server}}}}
acls:
  deaf: [{{direction: in, action: deny, stateful: false}}, {{direction: out, action: allow, stateful: false}}]
nodes:
  br-a: {{kind: bridge}}
  server: {{kind: namespace, bridge: br-a, interfaces: {{eth0: {{network: web, ip: 10.2.0.11/24}}}}}}
  open: {{kind: namespace, bridge: br-a, interfaces: {{eth0: {{network: office, ip: 10.1.0.11/24}}}}}}
  deaf:
    {{kind: namespace, bridge: br-a, interfaces: {{eth0: {{network: office, ip: 10.1.0.12/24, acls: deaf}}}}}}
"""


def test_the_reply_is_traced_from_the_host_to_the_sender(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "t.yaml"
    file.write_text(TOPOLOGY)
    with provider():
        stack.apply(file)
        until_pinged("open", ROUTED, "the floating IP answers")
        view = traced(stack, "open", ROUTED)
        assert view["delivered"], view["sentence"]
        assert not pings("deaf", ROUTED, SILENCE)
        view = traced(stack, "deaf", ROUTED)
        assert not view["delivered"]
        assert "does not come back: blocked by acl deaf" in view["sentence"]
        stack.cli("destroy", "t", "--yes")
