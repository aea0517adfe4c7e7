"""An imported Mininet script carries packets. tests/vm/test_tutorials.py runs one with a controller."""

from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack

ROUTED = """\
from mininet.net import Mininet

net = Mininet()
net.addController("c0")
h1 = net.addHost("h1", ip="192.168.1.2/24", defaultRoute="via 192.168.1.1")
h2 = net.addHost("h2", ip="192.168.2.2/24")
router = net.addHost("r1", ip="192.168.1.1/24")
s1 = net.addSwitch("s1")
net.addLink(h1, s1)
net.addLink(router, s1)
net.addLink(router, h2)
net.start()
router.setIP("192.168.2.1/24", intf="r1-eth1")
router.cmd("sysctl -w net.ipv4.ip_forward=1")
h2.cmd("ip route add 192.168.1.0/24 via 192.168.2.1")
net.stop()
"""

BRIDGED = """\
from mininet.net import Mininet

net = Mininet()
middle = net.addHost("middle", ip=None)
for name in ("h1", "h2"):
    net.addLink(net.addHost(name), middle)
net.build()
middle.cmd("ip link add br0 up type bridge")
for device in middle.intfNames():
    middle.cmd("ip link set", device, "master br0")
"""

ISLANDS = """\
from mininet.topo import Topo

class Islands(Topo):
    def build(self):
        for switch, hosts in {"s1": ("h1", "h2"), "s2": ("h3", "h4")}.items():
            self.addSwitch(switch)
            for host in hosts:
                self.addLink(self.addHost(host), switch)
"""


def apply_script(stack: Stack, directory: Path, text: str, *options: str) -> None:
    script, file = directory / "lab.py", directory / "lab.yaml"
    script.write_text(text)
    stack.cli("import", "mininet", str(script), "--output", str(file), *options)
    stack.apply(file)


def test_a_host_that_forwards_routes_between_a_switch_and_a_direct_link(stack: Stack, tmp_path: Path) -> None:
    apply_script(stack, tmp_path, ROUTED)
    assert "ttl=63" in run("ip", "netns", "exec", "h1", "ping", "-c1", "-w30", "192.168.2.2")


def test_a_host_keeps_its_interfaces_in_its_own_bridge(stack: Stack, tmp_path: Path) -> None:
    apply_script(stack, tmp_path, BRIDGED, "--commands", str(tmp_path / "lab.sh"))
    run("sh", str(tmp_path / "lab.sh"))
    stack.apply(tmp_path / "lab.yaml")
    run("ip", "netns", "exec", "h1", "ping", "-c1", "-w30", "10.0.0.3")


def test_unconnected_switches_in_one_subnet_stay_apart(stack: Stack, tmp_path: Path) -> None:
    apply_script(stack, tmp_path, ISLANDS, "--managed")
    results = stack.json("ping", "--all", code=1)["results"]
    reached = {(result["source"][:2], result["to"][:2]) for result in results if result["status"] == "ok"}
    assert reached == {("h1", "h2"), ("h2", "h1"), ("h3", "h4"), ("h4", "h3")}


def test_the_script_of_an_import_adds_static_arp_entries(stack: Stack, tmp_path: Path) -> None:
    apply_script(stack, tmp_path, ISLANDS, "--managed", "--arp", "--commands", str(tmp_path / "lab.sh"))
    run("sh", "-e", str(tmp_path / "lab.sh"))
    assert run("ip", "-n", "h1", "neighbour").count("PERMANENT") == 3
    run("ip", "netns", "exec", "h1", "ping", "-c1", "-w30", "10.0.0.2")


def test_a_host_without_ipv6_keeps_the_address_that_a_program_gives_it(stack: Stack, tmp_path: Path) -> None:
    apply_script(stack, tmp_path, ISLANDS.replace("addHost(host)", "addHost(host, ip=None)"), "--managed")
    run("ip", "netns", "exec", "h1", "sysctl", "-w", "net.ipv6.conf.all.disable_ipv6=1")
    run("ip", "-n", "h1", "address", "add", "192.168.1.14/24", "dev", "h1-eth0")
    stack.apply(tmp_path / "lab.yaml")
    assert "192.168.1.14/24" in run("ip", "-n", "h1", "address")
