"""Compare the time for a new port in a dual-stack site with that in the same site in IPv4.

Two hosts take turns. Each has a routed network with DHCP and many stopped VMs, whose ACL names their group.
In the dual-stack site, each VM also has a /64 of its own. A further VM is then defined and started.

join_ms, join_cpu_ms    From the definition of a VM that joins by name until the flows of its port.
start_ms, start_cpu_ms  The same for the next start of that VM, which already has its addresses.

A CPU time covers the daemon, the keeper and the databases until they are idle. The figures are medians. The
IPv4 site's figures begin with ipv4_, and the last line is one JSON object.
"""

import argparse
import json
import statistics
import time
from collections.abc import Callable
from contextlib import ExitStack, closing

from scripts.bench.helpers.turns import take_turns
from scripts.bench.vif import MAC, REST_SECONDS, RUNDIR, Lines, control_cpu
from tests.support.vms.domain import Nic
from tests.support.vms.hypervisor import Hypervisor, hypervisor

IDLE_CPU_MS = 5.0
"""A host is idle if it uses less CPU time during one pause."""


def topology(vms: int, subnets: list[str]) -> str:
    nodes: dict[str, object] = {"br-a": {"kind": "bridge"}}
    members = []
    for number in range(vms):
        mac = f"52:54:00:cc:{number >> 8:02x}:{number & 255:02x}"
        interfaces = {mac: {"network": "lan", "ip": "auto", "acls": "peers"}}
        nodes[f"vm{number}"] = {
            "kind": "vm",
            "domain": f"vm{number}",
            "bridge": "br-a",
            "interfaces": interfaces,
        }
        members.append(f"vm{number}:{mac}")
    network = {"subnets": subnets, "gateway": "10.99.0.1", "dhcp": {"resolvers": []}, "libvirt": True}
    document = {
        "name": "bench",
        "networks": {"lan": network | {"portgroups": {"default": {"acls": "peers"}}}},
        "routers": {"edge": {"networks": ["lan"]}},
        "nodes": nodes,
        "groups": {"peers": {"members": members}},
        "acls": {"peers": [{"direction": "in", "action": "allow", "from": {"group": "peers"}}]},
    }
    return json.dumps(document)


def settle(host: Hypervisor) -> float:
    """Wait until the host is idle, and return the CPU milliseconds that it has used so far."""
    spent = control_cpu(host)
    while True:
        time.sleep(REST_SECONDS)
        before, spent = spent, control_cpu(host)
        if spent - before < IDLE_CPU_MS:
            return spent


def fill(cleanup: ExitStack, vms: int, subnets: list[str]) -> Callable[[], dict[str, float]]:
    """Start a host with the site, and return the function that measures one round on it."""
    host = cleanup.enter_context(hypervisor())
    host.stack.cli("up")
    host.stack.apply_text(topology(vms, subnets))
    monitor = ("ovs-ofctl", "--no-names", "monitor", f"unix:{RUNDIR}/br-a.mgmt", "watch:!initial")
    flows = cleanup.enter_context(closing(Lines(host, *monitor)))

    def time_start(*, define: bool) -> tuple[float, float]:
        spent = settle(host)
        flows.clear()
        begun = time.monotonic()
        if define:
            host.define("vm", Nic(MAC, kind="network", source="lan"))
        host.virsh("start", "--paused", "vm")
        done = flows.first(lambda line: "event=ADDED" in line and f"dl_src={MAC}" in line)
        cpu = settle(host) - spent
        host.virsh("destroy", "vm")
        return (done - begun) * 1000, cpu

    def measure() -> dict[str, float]:
        found = {}
        found["join_ms"], found["join_cpu_ms"] = time_start(define=True)
        found["start_ms"], found["start_cpu_ms"] = time_start(define=False)
        host.virsh("undefine", "vm")
        return found

    return measure


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--vms", type=int, default=1000, help="other VMs in the site")
    arguments = parser.parse_args()
    with ExitStack() as cleanup:
        sides = {
            "": fill(cleanup, arguments.vms, ["10.99.0.0/16", "auto"]),
            "ipv4_": fill(cleanup, arguments.vms, ["10.99.0.0/16"]),
        }
        rounds = take_turns(sides, arguments.rounds)
    figures = {}
    for side, found in rounds.items():
        for name in found[0]:
            figures[f"{side}{name}"] = round(statistics.median(one[name] for one in found), 1)
    ratios = {
        f"{name.removesuffix('_ms')}_vs_ipv4": round(figures[name] / figures[f"ipv4_{name}"], 3)
        for name in rounds[""][0]
    }
    counted = {"rounds": arguments.rounds, "vms": arguments.vms}
    print(json.dumps({"bench": "dual_stack", "figures": counted | figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
