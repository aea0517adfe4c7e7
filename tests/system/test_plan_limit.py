"""A plan refuses to list more flows than the daemon has memory for, but still counts them."""

import json
from ipaddress import ip_address
from pathlib import Path

from tests.support.daemon.stack import Stack


def test_a_plan_lists_at_most_100_000_flows(stack: Stack, tmp_path: Path) -> None:
    clients = [f"{ip_address('198.18.0.0') + 2 * number}/32" for number in range(9500)]
    nodes: dict[str, object] = {"br0": {"kind": "bridge"}}
    acls = {}
    for number in range(11):
        acls[f"a{number}"] = [{"direction": "in", "action": "allow", "from": {"group": "clients"}}]
        interfaces = {"eth0": {"network": "lan", "acls": f"a{number}"}}
        nodes[f"n{number}"] = {"kind": "namespace", "bridge": "br0", "interfaces": interfaces}
    policy = {"groups": {"clients": {"addresses": clients}}, "acls": acls}
    file = tmp_path / "long.json"
    file.write_text(json.dumps({"name": "long", "networks": {"lan": {}}, "nodes": nodes, **policy}))
    refused = stack.call("plan", str(file), "--flows")
    assert refused.returncode == 1
    assert "the limit is 100,000; leave out --flows" in " ".join(refused.stderr.split())
    (count,) = stack.json("plan", str(file), code=2)["flows"]
    assert count["add"] > 100_000
