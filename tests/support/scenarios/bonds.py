"""Applies a topology with a bonded uplink, and disconnects members of the bond."""

import json
from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.switch.instances import Ovs

DEVICES = ("wan0", "wan1")
LAG = ("lacp=active", "bond_mode=balance-tcp", "other_config:lacp-time=fast")


def bonded(directory: Path, interface: object = DEVICES, **bond: str) -> Path:
    file = directory / "bonded.yaml"
    wan = {"kind": "uplink", "interface": interface, "network": "office"} | ({"bond": bond} if bond else {})
    file.write_text(
        f"""
name: bonded
tenants: {{red: {{}}}}
networks: {{office: {{tenant: red, subnets: [10.9.0.0/24]}}}}
nodes:
  bo-a: {{kind: bridge}}
  wan: {json.dumps(wan)}
  desk: {{kind: namespace, tenant: red, interfaces: {{eth0: {{network: office, ip: 10.9.0.1/24}}}}}}
links:
  - {{ends: [wan, bo-a]}}
  - {{ends: ["desk:eth0", bo-a]}}
"""
    )
    return file


def members(stack: Stack) -> str:
    """What `show ports` says of the bond."""
    return next((port["members"] for port in stack.get("/ports") if port["type"] == "bond"), "")


def pull(switch: Ovs, device: str) -> None:
    switch.host.run("ip", "link", "set", f"p-{device}", "down")
