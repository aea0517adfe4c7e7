"""Requests leave no reference cycles that hold a topology, because `gc.freeze` would make them a leak."""

from pathlib import Path
from typing import Any

import yaml

from tests.support.daemon.garbage_probe import GarbageProbe
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack

stack = fresh_stack

VMS = 200

MOST_DEAD_OBJECTS = 4 * VMS
"""The libraries leave up to 200 objects for each command, whereas a topology has dozens for each VM."""


def site(version: int) -> str:
    nodes: dict[str, Any] = {"br0": {"kind": "bridge"}}
    for number in range(VMS):
        nic = {"network": "lan", "ip": f"10.1.0.{number + 1}/16", "acls": "web"}
        interfaces = {f"52:54:00:00:00:{number:02x}": nic}
        nodes[f"vm{number}"] = {
            "kind": "vm",
            "domain": f"vm{number}",
            "bridge": "br0",
            "interfaces": interfaces,
        }
    for number in range(2 + version):
        nic = {"network": "lan", "ip": f"10.1.9.{number + 1}/16", "acls": "web"}
        nodes[f"ns{number}"] = {"kind": "namespace", "bridge": "br0", "interfaces": {"eth0": nic}}
    nodes["far"] = {
        "kind": "namespace",
        "bridge": "br0",
        "interfaces": {"eth0": {"network": "dmz", "ip": "auto"}},
    }
    document = {
        "name": "site",
        "networks": {
            "lan": {"subnets": "10.1.0.0/16", "gateway": "10.1.255.254"},
            "dmz": {"subnets": "10.2.0.0/24", "gateway": "10.2.0.254"},
        },
        "routers": {"r": {"networks": ["lan", "dmz"]}},
        "acls": {"web": [{"direction": "in", "action": "allow", "protocol": "tcp", "ports": 80 + version}]},
        "expect": {"never": [{"from": {"network": "dmz"}, "to": {"network": "lan"}, "protocol": "udp"}]},
        "nodes": nodes,
    }
    return yaml.safe_dump(document)


def test_commands_leave_no_garbage_that_grows_with_the_topology(stack: Stack, tmp_path: Path) -> None:
    probe = GarbageProbe(stack, tmp_path)
    file = tmp_path / "site.yaml"
    # The exit code 2 means that the plan has changes, and that the ACL drops the traced packet.
    exit_codes = {
        ("plan", str(file)): 2,
        ("apply", str(file), "--yes"): 0,
        ("trace", "far", "ns0", "--udp", "53"): 2,
        ("verify", "site"): 0,
    }
    for version in range(2):
        file.write_text(site(version))
        for command, code in exit_codes.items():
            stack.cli(*command, code=code)
            dead = probe.take()
            # The first round imports modules, which leaves garbage once.
            assert not version or dead.total() < MOST_DEAD_OBJECTS, f"{command}: {dead}"
