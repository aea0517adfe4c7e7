"""Refuse a topology that would take an address of the host."""

from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider

TOPOLOGY = """
name: own
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  wan: {subnets: 203.0.113.0/26, gateway: 203.0.113.2}
routers:
  edge: {networks: [web], outside: wan, nat: 203.0.113.10, routes: [{to: default, via: 203.0.113.1}]}
nodes:
  br-own: {kind: bridge}
  wan0: {kind: uplink, bridge: br-own, interface: wan-out, network: wan}
  vm1: {kind: namespace, bridge: br-own, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
"""


def test_a_change_cannot_take_an_address_of_the_host(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "own.yaml"

    def call(text: str, *command: str) -> tuple[int, str]:
        file.write_text(text)
        result = stack.call(*command, str(file))
        return result.returncode, " ".join(result.stderr.split())

    with outsider("isp", "wan-out", "203.0.113.1/26"), outsider("office", "mgmt0", "203.0.113.9/26"):
        run("ip", "address", "add", "203.0.113.11/26", "dev", "mgmt0")
        run("ip", "address", "add", "10.1.0.1/24", "dev", "mgmt0")
        taking = TOPOLOGY.replace("nat:", "floating: {203.0.113.11: vm1}, nat:")
        for command in (("plan",), ("apply", "--yes")):
            code, error = call(taking, *command)
            assert code == 1 and "routers/edge: cannot use address 203.0.113.11 for a floating IP" in error
            assert "on device 'mgmt0'" in error
        assert stack.json("show", "topologies") == []
        assert call(TOPOLOGY, "apply", "--yes")[0] == 0

        run("ip", "address", "add", "203.0.113.10/26", "dev", "mgmt0")
        assert call(f"{TOPOLOGY}description: a stored conflict blocks no edit", "apply", "--yes")[0] == 0
        assert call(taking, "apply", "--yes")[0] == 1
        stack.cli("destroy", "own", "--yes")
