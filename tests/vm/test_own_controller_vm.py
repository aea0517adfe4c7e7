"""A VM on a bridge that belongs to a user's controller."""

from tests.support.scenarios.ryu_apps import HUB, controller
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.vms.libvirt_networks import TOPOLOGY, A
from tests.support.waiting import until


def test_a_vm_gets_its_port_number_and_stays_connected_when_the_controller_goes(
    host: Hypervisor, stack: HypervisorStack
) -> None:
    socket = host.directory / ".vswitchctl/app.sock"
    bridge = f"{{kind: bridge, network: web, controller: 'unix:{socket}'}}"
    stack.apply_text(TOPOLOGY.replace("{kind: bridge}", bridge))
    host.run("ip", "link", "add", "lan0", "up", "type", "bridge")
    host.define("a1", Nic(A, "10.1.0.1/24", "bridge", "lan0"))
    with controller(host.directory, {"hub.py": HUB}):
        host.boot("a1")
        until(host.pings, "the hub carries the packets of the VM")
        ports = {port["peer"]: port["number"] for port in stack.get("/flows/ports")}
        assert ports == {"ns1:eth0": 1, f"a1:{A}": 2}
    stack.apply_text(TOPOLOGY)
    until(host.pings, "the daemon has taken the bridge over")
    stack.cli("verify", "t")
