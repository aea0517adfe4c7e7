"""`doctor` names a foreign Mirror row, and reports an error if the mirror affects an endpoint."""

import json
from pathlib import Path
from typing import Any

from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import pings, process
from tests.support.waiting import until

TOPOLOGY = """
name: mirrored
tenants: {red: {}, blue: {}}
networks: {red: {tenant: red}, blue: {tenant: blue}}
nodes:
  br-m: {kind: bridge}
  red1: {kind: namespace, tenant: red, interfaces: {eth0: {network: red, ip: 10.1.0.1/24}}}
  red2: {kind: namespace, tenant: red, interfaces: {eth0: {network: red, ip: 10.1.0.2/24}}}
  blue1: {kind: namespace, tenant: blue, interfaces: {eth0: {network: blue, ip: 10.2.0.1/24}}}
  blue2: {kind: namespace, tenant: blue, interfaces: {eth0: {network: blue, ip: 10.2.0.2/24}}}
links:
  - {ends: ["red1:eth0", br-m]}
  - {ends: ["red2:eth0", br-m]}
  - {ends: ["blue1:eth0", br-m]}
  - {ends: ["blue2:eth0", br-m]}
"""

LISTENER = """
import socket, sys
listener = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
print("ready", flush=True)
sys.stdin.readline()
listener.settimeout(0.5)
try:
    while bytes([10, 1, 0, 1, 10, 1, 0, 2]) not in listener.recv(2048):
        pass
    print("seen", flush=True)
except TimeoutError:
    print("nothing", flush=True)
"""


def blue_sees_red() -> bool:
    """Return whether blue1 receives a ping between the endpoints of the tenant red."""
    with process("blue1", LISTENER) as listener:
        assert listener.stdin is not None and listener.stdout is not None
        assert listener.stdout.readline() == "ready\n"
        assert pings("red1", "10.1.0.2")
        print(file=listener.stdin, flush=True)
        return listener.stdout.readline() == "seen\n"


def mirror_findings(stack: Stack) -> list[dict[str, Any]]:
    return [view for view in json.loads(stack.call("doctor", "--json").stdout) if view["check"] == "mirrors"]


def add_mirror(stack: Stack, output: str) -> dict[str, Any]:
    """Mirror all packets of the bridge, and return what `doctor` reports."""
    create = ("--id=@m", "create", "Mirror", "name=span", "select_all=true", output)
    stack.vsctl("--", *create, "--", "add", "Bridge", "br-m", "mirrors", "@m")
    # Open vSwitch 3.1 does not apply a new mirror to the datapath flows that it has cached.
    appctl(stack, "revalidator/purge")
    (finding,) = mirror_findings(stack)
    assert "mirror 'span' on bridge br-m" in finding["found"]
    return finding


def apply_remedy(stack: Stack, finding: dict[str, Any]) -> None:
    remove, purge = finding["remedy"].partition(": ovs-vsctl ")[2].split(" && ovs-appctl ")
    stack.vsctl(*remove.split())
    appctl(stack, purge)
    assert not mirror_findings(stack)
    until(lambda: not blue_sees_red(), "the tenants are isolated again")
    until(lambda: pings("blue1", "10.2.0.2", 1), "blue1 is connected again")


def test_doctor_reports_what_a_foreign_mirror_does(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "mirrored.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    assert not blue_sees_red() and not mirror_findings(stack)
    port = next(view["device"] for view in stack.json("macs") if "blue1:eth0" in view.values())

    def output_to(name: str) -> str:
        return f"output_port={stack.vsctl('get', 'Port', name, '_uuid').strip()}"

    finding = add_mirror(stack, output_to(port))
    until(blue_sees_red, "blue1 receives the packets of red")
    assert not pings("blue1", "10.2.0.2", 1)
    assert (finding["level"], finding["entity"]) == ("error", "links/blue1:eth0--br-m")
    assert f"port {port} " in finding["found"] and finding["source"] == f"{file}:14"
    assert any(finding["found"] in problem["reason"] for problem in stack.json("status", code=1)["problems"])
    apply_remedy(stack, finding)

    finding = add_mirror(stack, "output_vlan=99")
    until(blue_sees_red, "blue1 receives the packets of red in VLAN 99")
    assert finding["level"] == "error" and "VLAN 99" in finding["found"]
    apply_remedy(stack, finding)

    stack.vsctl("add-port", "br-m", "sensor", "--", "set", "Interface", "sensor", "type=patch")
    finding = add_mirror(stack, output_to("sensor"))
    assert not blue_sees_red() and pings("blue1", "10.2.0.2")
    assert finding["level"] == "warning" and "port sensor" in finding["found"]
    stack.vsctl("del-port", "sensor")
    (finding,) = mirror_findings(stack)
    assert finding["level"] == "warning" and "no effect" in finding["found"]
    apply_remedy(stack, finding)
