"""`import mininet`, with scripts that run on the classes of the installed Mininet."""

import shlex
import socket
import sys
from dataclasses import replace
from pathlib import Path
from textwrap import dedent
from typing import Any
from unittest.mock import ANY

import pytest

from tests.support.mininet_labs.importing import FIRST_LINE, IMPORTS, imported, refusal, script
from vswitchctl.errors import UserError
from vswitchctl.topology import load
from vswitchctl.topology.formats.graph_import import import_graph
from vswitchctl.topology.formats.mininet_import import installed
from vswitchctl.topology.formats.mininet_import.conversion import Control, convert
from vswitchctl.topology.formats.mininet_import.recording import Port, Recording, Step, Switch
from vswitchctl.topology.formats.mininet_import.set_up import SetUp

APP = "unix:/run/vswitchctl/app.sock"

PAIR = """\
from mininet.topo import Topo
class Pair(Topo):
    def build(self, bw=None):
        switch = self.addSwitch("s1")
        for name in ("h1", "h2"):  # Zürich
            self.addLink(self.addHost(name), switch, bw=bw)
topos = {"pair": Pair}
"""


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", "/home/lab")
    monkeypatch.setenv("SHELL", "/bin/sh")


def test_a_script_keeps_its_names_numbers_and_link_parameters() -> None:
    lab = script("""
        def main():
            print("building")
            net = Mininet(link=TCLink, controller=None, ipBase="10.7.0.0/16")
            net.addController("c0", RemoteController, ip="127.0.0.1", port=int(sys.argv[1]))
            web = net.addHost("web", ip="10.1.0.5/24", mac="00:00:00:00:00:0a", defaultRoute="via 10.1.0.1")
            db = net.addHost("db")
            left = net.addSwitch("left", dpid="0000000000000010", protocols="OpenFlow10,OpenFlow13")
            right = net.addSwitch("s12")
            net.addLink(web, left, port2=7)
            net.addLink(right, db)
            net.addLink(left, right, bw=0.5, delay="5ms", jitter="1ms", loss=2, max_queue_size=30)
            net.addLink(left, net.addSwitch("s3"), 3, 9, delay=250)
            net.start()
            CLI(net)
            net.stop()
        if __name__ == "__main__":
            main()
    """)
    result = imported(lab, "--", "6699")
    common = {"kind": "bridge", "controller": "tcp:127.0.0.1:6699", "network": "lan"}
    assert result.nodes["left"] == {**common, "dpid": 16, "protocols": ["OpenFlow10", "OpenFlow13"]}
    assert result.nodes["s12"] == {**common, "dpid": 12}
    assert result.interface("web-eth0") == {
        "network": "lan",
        "ip": ["10.1.0.5/24"],
        "mac": "00:00:00:00:00:0a",
    }
    assert result.interface("db-eth0") == {"network": "lan", "ip": ["10.7.0.2/16"]}
    assert result.nodes["web"]["routes"] == [{"to": "0.0.0.0/0", "via": "10.1.0.1"}]
    assert [link["ofports"] for link in result.links] == [
        {"left": 7},
        {"s12": 1},
        {"left": 8, "s12": 2},
        {"left": 3, "s3": 9},
    ]
    assert [link.get("emulate") for link in result.links] == [
        None,
        None,
        {"rate": "0.5mbit", "delay": "5ms", "jitter": "1ms", "loss": "2%", "queue": 29},
        {"delay": "250us"},
    ]
    assert "not carried over" not in result.notes
    assert "a controller at tcp:127.0.0.1:6699" in result.notes
    assert "vswitchctl app run APP" in result.notes


def test_a_script_changes_nothing_and_all_that_is_left_out_is_listed() -> None:
    earlier = [Path(name) for name in ("results.csv", "run.log", "plots/rate.txt")]
    Path("plots").mkdir()
    for file in earlier:
        file.write_text("measured")
    lab = script("""
        assert os.geteuid() == 0
        os.system("touch by-system")
        subprocess.check_call(["touch", "by-subprocess"])
        quietRun("touch by-mininet")
        open("results.csv", "w").close()
        os.remove("run.log")
        open("plots/new.txt", "w").close()
        shutil.rmtree("plots")
        net = Mininet(SingleSwitchTopo(2), host=CPULimitedHost, controller=RemoteController, build=False)
        net.addHost("gw", cls=NAT, ip="10.0.0.99/8")
        net.addHost("slow", cpu=0.1)
        net.build()
        net.addLink("gw", "s1", bw=10)
        net.addNAT()
        net.start()
        net["h1"].setARP("10.0.0.2", "00:00:00:00:00:02")
        net["h1"].cmd("touch by-host")
        net["h2"].popen("touch by-popen").wait()
        net.configLinkStatus("h1", "s1", "down")
        net.pingAll()
        time.sleep(3600)
        socket.create_connection(("127.0.0.1", int(sys.argv[1])))
    """)
    with socket.create_server(("127.0.0.1", 0)) as server:
        notes = imported(lab, str(server.getsockname()[1])).notes
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()
    assert not list(Path().glob("by-*"))
    assert [file.read_text() for file in earlier] == ["measured"] * 3
    for thing in (
        "the command 'touch by-system'",
        "the command 'touch by-subprocess'",
        "the command 'touch by-mininet'",
        "the command 'touch by-host' (h1)",
        "the command 'touch by-popen' (h2)",
        "a change to results.csv",
        "the CPU limit (slow)",
        "the forwarding and the address translation of a NAT node (gw)",
        "a node outside a namespace, such as one for NAT, and its links (nat0)",
        "link parameters, which Mininet also ignores without TCLink",
        "static ARP entries",
        "the ping test",
        f"everything after lab.py:{FIRST_LINE + 21}, where the script failed with ConnectionRefusedError",
    ):
        assert f"not carried over: {thing}" in notes
    assert f"ends before lab.py:{FIRST_LINE + 18}, where the script sets the link h1--s1 down" in notes
    assert not Path("plots/new.txt").exists()


def test_the_commands_of_hosts_become_a_shell_script() -> None:
    lab = script("""
        net = Mininet(SingleSwitchTopo(2), controller=RemoteController)
        net["h1"].cmd("echo 'it' >/tmp/early")
        net["s1"].cmd("sysctl -w net.ipv6.conf.all.disable_ipv6=1")
        net.start()
        net["h2"].cmd("ip route add default via 10.0.0.1")
        net["h2"].popen("iperf -s")
        net["h1"].setARP("10.0.0.2", net["h2"].MAC())
    """)
    assert "add --commands FILE" in imported(lab).notes
    result = imported(lab, "--commands", "lab.sh")
    steps = Path("lab.sh").read_text().rpartition("\n\n")[2]
    here = "$_here"
    assert [shlex.split(line) for line in steps.splitlines()] == [
        ["shell", "h1", here],
        ["run", "h1", "echo 'it' >/tmp/early"],
        ["await_controller", "s1"],
        ["shell", "h2", here],
        ["spawn", ANY, "h2", here, "setsid", "--", "iperf", "-s"],
        ["run", "h1", f"arp -s 10.0.0.2 {result.interface('h2-eth0')['mac']}"],
        ["leave", "nothing"],
    ]
    assert "disable_ipv6=1' (s1)" in result.notes
    assert "iperf" not in result.notes


def test_static_arp_needs_one_command_for_each_host() -> None:
    imported(script("Mininet(SingleSwitchTopo(5), autoStaticArp=True).start()"), "--commands", "lab.sh")
    lines = [line for line in Path("lab.sh").read_text().splitlines() if "arp -s" in line]
    assert [line.count("arp -s") for line in lines] == [4] * 5


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("--arp",), "add --commands FILE"),
        (("--custom", "pair.py"), "either SCRIPT or --custom"),
        (("--commands", "pair.py"), "would overwrite the script"),
        (("--commands", "out", "--output", "./out"), "two different files"),
    ],
)
def test_options_that_would_lose_something_are_refused(options, message) -> None:
    Path("pair.py").write_text(PAIR)
    assert message in refusal("pair.py", *options)
    assert Path("pair.py").read_text() == PAIR


def test_a_topo_takes_the_options_of_mn() -> None:
    Path("pair.py").write_text(PAIR)
    options = (
        "--topo",
        "pair,bw=3",
        "--switch",
        "ovs,protocols=OpenFlow13",
        "--ipbase",
        "10.9.0.0/24",
        "--mac",
    )
    result = imported("pair.py", *options)
    assert (result.nodes["s1"]["controller"], result.nodes["s1"]["protocols"]) == (APP, ["OpenFlow13"])
    assert result.interface("h2-eth0") == {
        "network": "lan",
        "ip": ["10.9.0.2/24"],
        "mac": "00:00:00:00:00:02",
    }
    assert [link["emulate"] for link in result.links] == [{"rate": "3mbit"}] * 2


@pytest.mark.full
@pytest.mark.parametrize(
    ("shape", "nodes", "links"),
    [
        ("minimal", 3, 2),
        ("single,3", 4, 3),
        ("reversed,3", 4, 3),
        ("linear,3,2", 9, 8),
        ("tree,depth=2,fanout=3", 13, 12),
        ("torus,3,3", 18, 27),
    ],
)
def test_a_built_in_shape_needs_no_script(shape: str, nodes: int, links: int) -> None:
    result = imported("--topo", shape, "--managed")
    assert (len(result.nodes), len(result.links)) == (nodes, links)
    assert not any("controller" in node for node in result.nodes.values())


@pytest.mark.full
@pytest.mark.parametrize(
    "content",
    [
        pytest.param(PAIR.encode("utf-8-sig"), id="BOM"),
        pytest.param(PAIR.replace("\n", "\r\n").encode(), id="CRLF"),
        pytest.param(PAIR.replace("    ", "\t").encode(), id="tabs"),
        pytest.param(f"# coding: latin-1\n{PAIR}".encode("latin-1"), id="declared Latin-1"),
        pytest.param(PAIR.rpartition("\ntopos")[0].encode(), id="no topos and no last newline"),
    ],
)
def test_a_script_is_read_as_people_save_it(content: bytes) -> None:
    Path("My Lab (2).py").write_bytes(content)
    assert set(imported("My Lab (2).py").nodes) == {"s1", "h1", "h2"}


@pytest.mark.full
@pytest.mark.parametrize(
    ("content", "place", "remedy"),
    [
        (f"{PAIR}print 'done'\n".encode(), "lab.py:8", "convert it with 2to3"),
        (PAIR.replace('("h1", "h2")', "xrange(2)").encode(), "lab.py:5", "convert it with 2to3"),
        (PAIR.replace("        for", "\tfor").encode(), "lab.py:5", "indent with spaces only"),
        (PAIR.encode("utf-16"), "lab.py", "save it as UTF-8"),
        (PAIR.replace('"s1"', '"zürich1"').encode("latin-1"), "lab.py:4", "save it as UTF-8"),
        (PAIR.replace("bw=None", "bw").encode(), "lab.py", "give its parameters as in '--topo"),
        (f"import mn_wifi\n{PAIR}".encode(), "lab.py:1", "Forks of Mininet are not supported"),
        (f"{PAIR}topos['other'] = Pair".encode(), "lab.py", "choose one with --topo: pair, other"),
        (b"", "lab.py", "neither builds a Mininet() nor defines a Topo"),
        (b"import time\nwhile True: time.sleep(1)", "lab.py:2", "its controller or another program, start"),
        (b"import os\nos._exit(3)", "the script ended its process with the exit code 3", "let it run"),
    ],
    ids=range(11),
)
def test_a_script_that_builds_nothing_is_refused(content: bytes, place: str, remedy: str) -> None:
    Path("lab.py").write_bytes(content)
    message = refusal("lab.py")
    assert message.startswith(f"error: {place}")
    assert remedy in message


@pytest.mark.full
def test_a_failure_is_not_hidden_by_the_script_stopping_its_network() -> None:
    lab = script("""
        net = Mininet()
        try:
            net.addLink(net.addHost("h1"), "s9")
        finally:
            net.stop()
    """)
    assert f"lab.py:{FIRST_LINE + 2}: the script failed with KeyError" in refusal(lab)


@pytest.mark.full
@pytest.mark.parametrize("ending", ["while True: time.sleep(1)", "while True: pass", "input('Enter stops')"])
def test_a_script_that_keeps_its_network_running_is_imported(ending: str) -> None:
    result = imported(script(f"Mininet(SingleSwitchTopo(2)).start()\n{ending}"))
    assert result.nodes["s1"] == {"kind": "bridge"}
    assert f"everything after lab.py:{FIRST_LINE + 1}" in result.notes


@pytest.mark.full
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "there is nothing to import"),
        (("missing.py",), "missing.py is not a file"),
        (("lab.py", "--output", "lab.py"), "would overwrite the script"),
        (("lab.py", "--managed", "--controller", "app"), "either --managed or --controller"),
        (("lab.py", "--controller", "ryu"), "--controller takes 'app', 'remote' or an address"),
        (("lab.py", "--controller", "remote,prot=6633"), "cannot use 'prot=6633'"),
        (("lab.py", "--mac"), "the options of mn would have no effect"),
        (("--topo", "ring"), "choose one of: minimal, single"),
        (("--topo", "tree,height=2"), "the shape 'tree,height=2' failed with TypeError"),
    ],
)
def test_wrong_options_are_refused(arguments: tuple[str, ...], message: str) -> None:
    script("Mininet(SingleSwitchTopo(2)).start()")
    assert message in refusal(*arguments)


def test_a_missing_mininet_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(installed.site, "addsitedir", lambda _: None)
    monkeypatch.setattr(sys, "path", [])
    with pytest.raises(UserError, match="needs Mininet's Python package"):
        installed.find_mininet()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("text", [PAIR, f"{IMPORTS}open('ran', 'w')\ntopology = Mininet ()\n"])
def test_other_commands_name_this_one_and_do_not_run_the_script(text: str, encoding: str) -> None:
    file = Path("my lab.py")
    file.write_text(text, encoding, newline="\r\n")
    for document in (load(file, run_python=True), import_graph(file).document):
        (finding,) = document.findings
        assert "vswitchctl import mininet 'my lab.py'" in finding.remedy
    assert not Path("ran").exists()


def test_a_topology_file_may_still_use_mininet() -> None:
    program = """
        import networkx as nx
        try:
            import mininet
        except ImportError:
            pass
        if True:
            topology = nx.Graph(name="own")
            topology.add_node("s1", kind="bridge")
    """
    Path("own.py").write_text(dedent(program))
    assert set(load("own.py", run_python=True).require().nodes) == {"s1"}


def recorded(*commands: str, switch: Switch | None = None) -> Recording:
    """Return the hosts h1 and h2 on the switch s1. Each command begins with the name of its node."""
    links = [
        (Port(f"h{n}", f"h{n}-eth0", 0, None, {}), Port("s1", f"s1-eth{n}", n, None, {})) for n in (1, 2)
    ]
    lines = ("h1 ifconfig h1-eth0 10.0.0.1/8 up", "h2 ifconfig h2-eth0 10.0.0.2/8 up", *commands)
    switches = {"s1": switch or Switch("1", "", "controller", "")}
    steps = [Step(*line.split(" ", 1), is_after_start="ovs-vsctl" in line) for line in lines]
    return Recording(["h1", "h2"], switches, links, steps)


def addressing(set_up: SetUp) -> tuple[list[str], dict[str, str]]:
    host = set_up.hosts["h1"]
    return host.devices["h1-eth0"].addresses, {to: route.via for to, route in host.routes.items()}


def converted(recording: Recording, controller: str = "") -> tuple[Any, str]:
    result = convert(recording, "lab", "lab.py", Control(False, controller))
    return result.document.require(), "\n".join(result.notes)


@pytest.mark.parametrize(
    ("command", "addresses", "routes"),
    [
        ("ifconfig h1-eth0 192.168.1.5", ["192.168.1.5/24"], {}),
        ("ifconfig h1-eth0 down; ifconfig h1-eth0 10.1.0.5 netmask 255.255.0.0 up", ["10.1.0.5/16"], {}),
        ("ifconfig h1-eth0 0", [], {}),
        ("ip route add default via 10.0.0.9; ifconfig h1-eth0 10.0.0.5/8", ["10.0.0.5/8"], {}),
        ("ifconfig h1-eth0 inet6 add fd00::1/64", ["10.0.0.1/8", "fd00::1/64"], {}),
        ("ip addr flush dev h1-eth0 && sudo ip a add 10.2.0.1/24 dev h1-eth0", ["10.2.0.1/24"], {}),
        ("ip addr del 10.0.0.1/8 dev h1-eth0 2>/dev/null; ip link set dev h1-eth0 up", [], {}),
        ("route add default gw 10.0.0.9 h1-eth0", ["10.0.0.1/8"], {"0.0.0.0/0": "10.0.0.9"}),
        ("route add -net 11.0.0.0 netmask 255.0.0.0 gw 10.0.0.9", ["10.0.0.1/8"], {"11.0.0.0/8": "10.0.0.9"}),
        ("ip route add 11.0.0.0/8 via 10.0.0.9; ip route del 11.0.0.0/8", ["10.0.0.1/8"], {}),
    ],
)
def test_commands_that_address_a_host_are_carried_over(
    command: str, addresses: list[str], routes: dict[str, str]
) -> None:
    recording = recorded(f"h1 {command}")
    set_up = SetUp(recording)
    assert addressing(set_up) == (addresses, routes)
    assert (set_up.remaining, recording.omitted) == ([], {})


@pytest.mark.parametrize(
    "command",
    [
        "ifconfig h1-eth0 txqueuelen 9000",
        "ifconfig br0 up",
        "ip route del 10.0.0.0/8",
        "test -e flag && ifconfig h1-eth0 0",
        "if false; then true; ifconfig h1-eth0 0; fi",
        "echo ';' ifconfig h1-eth0 0",
        "ifconfig h1-eth0 no address/8 up",
        "ip addr add 10.5.0.1/24 dev h1-eth0.100",
        "ip route add 11.0.0.0/8 via 10.0.0.9 table 2",
        "echo 'unclosed",
        "echo 1> /proc/sys/net/ipv4/ip_forward",
        "route add 11.0.0.0/8 gw 10.0.0.9",
        "route add -net 11.0.0.0 gw 10.0.0.9",
        "ip route add 11.0.0.0/8 via 10.0.0.9 h1-eth0",
        "ip addr add 10.5.0.1/24 h1-eth0",
    ],
)
def test_another_command_is_listed_and_changes_nothing(command: str) -> None:
    recording = recorded(f"h1 {command}")
    set_up = SetUp(recording)
    assert addressing(set_up) == (["10.0.0.1/8"], {})
    assert set_up.remaining == [Step("h1", command)]


def test_ovs_vsctl_can_set_the_controller_and_the_versions() -> None:
    commands = (
        "s1 ovs-vsctl set-controller s1 tcp:localhost",
        "s1 ovs-vsctl set bridge s1 protocols=OpenFlow13",
    )
    topology, notes = converted(recorded(*commands, switch=Switch("1", "", "nothing", "")))
    bridge = topology.nodes["s1"]
    assert (bridge.controller, bridge.protocols, notes) == ("tcp:127.0.0.1:6653", ("OpenFlow13",), "")


def test_a_learning_switch_is_managed_unless_a_controller_is_chosen() -> None:
    learning = Switch("1f", "", "learning", "")
    assert converted(recorded(switch=learning))[0].nodes["s1"].controller is None
    bridge = converted(recorded(switch=learning), APP)[0].nodes["s1"]
    assert (bridge.controller, bridge.dpid) == (APP, 31)


@pytest.mark.parametrize(
    ("recording", "note"),
    [
        (recorded(switch=Switch("0", "", "controller", "")), "the datapath ID 0"),
        (
            recorded(switch=Switch("1", "", "controller", "tcp:192.0.2.1:6633")),
            "the controller tcp:192.0.2.1",
        ),
        (recorded("h2 ifconfig h2-eth0 10.0.0.1/8"), "IP address"),
        (recorded("h1 ifconfig h1-eth0 hw ether 01:00:00:00:00:01"), "the MAC address"),
        (recorded("h1 ip route add default via 192.0.2.1"), "the route to 0.0.0.0/0"),
    ],
)
def test_a_value_that_a_topology_refuses_is_listed_instead(recording: Recording, note: str) -> None:
    topology, notes = converted(recording)
    assert len(topology.links) == 2
    (line,) = notes.splitlines()
    assert line.startswith("not carried over: ")
    assert note in line


def test_a_link_that_differs_by_direction_gets_the_values_of_its_first_end() -> None:
    recording = recorded()
    first, second = recording.links[0]
    first.shaping = {"bw": "100", "use_tbf": "True"}
    second.shaping = {"bw": "40"}
    topology, notes = converted(recording)
    assert topology.links[0].emulate.rate == "100mbit"
    assert "different parameters for the second end of a link (h1--s1)" in notes
    assert "the link parameter 'use_tbf' (h1--s1)" in notes


def test_an_app_that_runs_tc_learns_that_the_daemon_restores_the_qdiscs() -> None:
    recording = recorded()
    for port in recording.links[0]:
        port.shaping = {"bw": "100"}
    assert "runs tc or sets queues on a link, delete that key there (h1--s1)" in converted(recording)[1]
    assert "runs tc" not in converted(recorded())[1]


@pytest.mark.parametrize(("delay", "queue"), [("0ms", 20), ("10ms", 11), ("50ms", 20)])
def test_a_queue_has_no_room_for_the_packets_that_mininet_delays(delay: str, queue: int) -> None:
    recording = recorded()
    for port in recording.links[0]:
        port.shaping = {"bw": "10", "delay": delay, "max_queue_size": "20"}
    assert converted(recording)[0].links[0].emulate.queue == queue


def test_a_learning_switch_has_no_port_security_and_a_host_keeps_its_mtu() -> None:
    topology, _ = converted(recorded("h1 ifconfig h1-eth0 mtu 9000", switch=Switch("1", "", "learning", "")))
    interfaces = [topology.nodes[host].interfaces[f"{host}-eth0"] for host in ("h1", "h2")]
    assert [(each.mtu, each.port_security) for each in interfaces] == [(9000, False), (1500, False)]


def test_each_vlan_of_a_learning_switch_becomes_a_network() -> None:
    commands = ("h1 vconfig add h1-eth0 10; ifconfig h1-eth0.10 up", "s1 ovs-vsctl set port s1-eth2 tag=10")
    nodes = converted(recorded(*commands, switch=Switch("1", "", "learning", "", is_standalone=True)))[
        0
    ].nodes
    interfaces = nodes["h1"].interfaces | nodes["h2"].interfaces
    networks = {name: interface.network for name, interface in interfaces.items()}
    assert networks == {"h1-eth0": "lan", "h1-eth0.10": "lan-vlan10", "h2-eth0": "lan-vlan10"}


@pytest.mark.parametrize(
    ("command", "forwarding"),
    [
        ("s1 ovs-vsctl set port s1-eth1 trunks=10,20", "learning"),
        ("s1 ovs-vsctl set port s1-eth1 tag=10", "controller"),
        ("h1 ip link add link h1-eth0 name blue type vlan id 10", "learning"),
    ],
)
def test_other_vlans_are_refused(command, forwarding) -> None:
    with pytest.raises(UserError, match="cannot carry over the VLANs"):
        converted(recorded(command, switch=Switch("1", "", forwarding, "")))


def test_a_port_name_that_cannot_be_kept_is_noted() -> None:
    recording = recorded()
    recording.links[1] = (recording.links[1][0], Port("s1", "uplink", 2, None, {}))
    assert "a port name other than SWITCH-ethN of up to 15 characters (uplink)" in converted(recording)[1]


def test_only_managed_bridges_keep_a_parallel_link() -> None:
    def two_links(switch: Switch) -> Recording:
        links = [
            (Port("s1", f"s1-eth{n}", n, None, {}), Port("s2", f"s2-eth{n}", n, None, {})) for n in (1, 2)
        ]
        return Recording([], {"s1": switch, "s2": replace(switch, dpid="2")}, links)

    assert len(converted(two_links(Switch("1", "", "learning", "")))[0].links) == 2
    topology, notes = converted(two_links(Switch("1", "", "controller", "")))
    assert len(topology.links) == 1
    assert notes.startswith("not carried over: a link")


def test_names_that_linux_refuses_are_changed() -> None:
    recording = recorded()
    recording.switches["a switch with a long name"] = Switch("2", "", "controller", "")
    topology, notes = converted(recording)
    (new,) = topology.nodes.keys() - {"s1", "h1", "h2"}
    assert notes == f"an invalid name became '{new}' (a switch with a long name)"


GIVING_UP = """
def main():
    if "create" not in sys.argv:
        return
    net = Mininet(SingleSwitchTopo(), controller=None)
    if "start" not in sys.argv:
        return
    net.start()
main()
"""


def test_a_script_that_gives_up_early_is_noticed() -> None:
    before_network = f"ended early, without reaching Mininet() at lab.py:{FIRST_LINE + 3}"
    assert before_network in refusal(script(GIVING_UP))
    file = script(GIVING_UP + "class Own(SingleSwitchTopo): pass")
    assert before_network in imported(file).notes
    assert f"without reaching start() at lab.py:{FIRST_LINE + 6}" in imported(file, "--", "create").notes
    assert "early" not in imported(file, "--", "create", "start").notes
    assert "early" not in imported(file, "--topo", "Own").notes
