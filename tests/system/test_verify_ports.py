"""One trace stands for the ports that the switch does not read, and for no other."""

from pathlib import Path

import yaml

from tests.support.daemon.stack import Stack

PORTS = range(1000, 1800, 2)


def test_ports_of_another_acl_share_traces_but_a_flow_for_one_is_found(stack: Stack, tmp_path: Path) -> None:
    nodes = {"vp-br": {"kind": "bridge"}}
    for number, acls in enumerate(([], [], ["many"]), 1):
        interface = {"network": "lan", "ip": f"10.1.0.{number}/24", "acls": acls}
        nodes[f"vp{number}"] = {"kind": "namespace", "bridge": "vp-br", "interfaces": {"eth0": interface}}
    rules = [{"direction": "in", "action": "allow", "protocol": "tcp", "ports": port} for port in PORTS]
    networks = {"lan": {"subnets": "10.1.0.0/24"}}
    file = tmp_path / "ports.yaml"
    file.write_text(
        yaml.safe_dump({"name": "vp", "networks": networks, "acls": {"many": rules}, "nodes": nodes})
    )
    stack.apply(file)
    question = "/topologies/vp:verify?from=vp1&to=vp2"
    before = stack.get(question)
    proof = before["proof"]
    assert before["differences"] == [] and proof["asked"] == proof["of"] > 2 * len(PORTS)
    assert proof["traces"] < 2 * proof["asked"], "a packet and its reply would need two traces"

    last = PORTS[-1]
    stack.ofctl("add-flow", "vp-br", f"table=0,priority=65535,tcp,tcp_dst={last},actions=drop")
    assert [one["traffic"] for one in stack.get(question)["differences"]] == [f"tcp {last} (IPv4)"]
