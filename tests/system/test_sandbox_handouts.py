"""A course's measurements are true in a sandbox, and the commands of its handouts work as they are typed."""

import json
import re
from pathlib import Path

import pytest

from tests.support.ordinary_users import User

pytestmark = pytest.mark.userspace_only

LISTENS = "listens() { timeout 60 sh -c \"until ss -ltn | grep -q ':$1 '; do sleep 0.1; done\"; }\n"
CURL = "curl --silent --noproxy '*'"
AWAIT_SWITCH = f'timeout 30 sh -c "until {CURL} localhost:8080/stats/switches | grep 1; do sleep 0.1; done"'

OVERLOAD = """
import json, re, time
from mininet.link import TCLink
from mininet.net import Mininet
from mininet.node import OVSBridge

net = Mininet(switch=OVSBridge, link=TCLink, controller=None)
h1, h2, h3, h4 = (net.addHost(f"h{number}") for number in range(1, 5))
s1, s2 = net.addSwitch("s1"), net.addSwitch("s2")
net.addLink(h1, s1), net.addLink(h2, s1, bw=1.5), net.addLink(h3, s2), net.addLink(h4, s2)
net.start()
s1.cmd("tc qdisc add dev s1-eth2 parent 5:1 pfifo limit 300")
h1.cmd("ping -c 1 -w 20 10.0.0.2"), h3.cmd("ping -c 1 -w 20 10.0.0.4")
flood = [h2.popen("iperf -s -u"), h1.popen("iperf -c 10.0.0.2 -u -b 6M -t 60")]
queued = 0
deadline = time.time() + 20
while queued < 299 and time.time() < deadline:
    queued = max(queued, int(re.search(r"backlog \\S+ (\\d+)p", s1.cmd("tc -s qdisc show dev s1-eth2"))[1]))
replies = h3.cmd("ping -c 50 -i 0.02 -W 5 10.0.0.4").count("bytes from")
for process in flood:
    process.kill()
json.dump({"queued": queued, "replies": replies}, open("results.json", "w"))
"""

LIMITED_HOSTS = """
import sys
from mininet.net import Mininet
from mininet.node import CPULimitedHost, OVSBridge
from mininet.topo import SingleSwitchTopo

limit = {"cpu": float(sys.argv[1])} if sys.argv[1:] else {}
net = Mininet(SingleSwitchTopo(2, hopts=limit), host=CPULimitedHost, switch=OVSBridge, controller=None)
net.start()
print(net["h1"].pexec("ping -c 1 -w 20 10.0.0.2")[0])
net.stop()
"""

OSPF = """
ip link add r1 type veth peer name r2
for number in 1 2; do
    name=r$number
    ip netns add $name
    ip link set $name netns $name up
    ip -n $name address add 10.0.0.$number/24 dev $name
    ip -n $name link set lo up
    ip -n $name address add 10.1.0.$number/32 dev lo
    mkdir /etc/frr/$name
    find /etc/frr -maxdepth 1 -type f -exec cp {} /etc/frr/$name ';'
    sed -i s/ospfd=no/ospfd=yes/ /etc/frr/$name/daemons
    printf '%s\\n' "interface $name" 'ip ospf network point-to-point' 'ip ospf hello-interval 1' \\
        'router ospf' 'network 10.0.0.0/8 area 0' >>/etc/frr/$name/frr.conf
    ip netns exec $name /usr/lib/frr/frrinit.sh start $name
done
timeout 90 sh -c 'until ip netns exec r1 ping -c 1 -W 1 10.1.0.2 2>/dev/null; do sleep 0.5; done'
vtysh -N r1 -c 'show ip ospf neighbor'
"""


@pytest.fixture
def user(tmp_path: Path) -> User:
    return User(tmp_path / "home")


def type_into_mininet(user: User, before: str, options: str, *commands: str) -> list[str]:
    """Run shell commands while Mininet runs, and return the output of each on one line."""
    lines = [f"({command}) >output{number} 2>&1 </dev/null\n" for number, command in enumerate(commands)]
    user.save("commands", "".join(lines))
    user.save("post", "sh bash commands\n")
    user.in_sandbox(f"{LISTENS}{before}\nsudo mn {options} --post post --test none")
    return [" ".join((user.home / f"output{number}").read_text().split()) for number in range(len(lines))]


def test_a_full_queue_reaches_its_length_and_spares_another_switch(user: User) -> None:
    user.save("lab.py", OVERLOAD)
    user.in_sandbox("sudo python3 lab.py")
    results = json.loads((user.home / "results.json").read_text())
    assert results["queued"] >= 299
    assert results["replies"] == 50


@pytest.mark.parametrize(
    ("before", "options", "cause"),
    [
        ("", "--controller remote", "nothing listens there"),
        (
            "ovs-testcontroller --detach ptcp:6633",
            "--controller remote,port=6653",
            "nothing listens there, although a program listens on port 6633",
        ),
        (
            "ryu-manager ryu.app.simple_switch >app.log 2>&1 & listens 6653",
            "--controller remote --switch ovs,protocols=OpenFlow13",
            "the versions of OpenFlow differ: the bridge allows only OpenFlow13, "
            "and the controller speaks OpenFlow10",
        ),
    ],
    ids=["not started", "other port", "other version"],
)
def test_trace_and_status_begin_with_a_missing_controller(
    user: User, before: str, options: str, cause: str
) -> None:
    traced, status = type_into_mininet(
        user,
        before,
        f"--topo linear,2 {options}",
        "vswitchctl trace h1 h2 --json",
        "vswitchctl status --json",
    )
    reason = f"bridge s1 is not connected to its controller tcp:127.0.0.1:6653, because {cause}"
    sentence = json.loads(traced)["sentence"]
    assert reason in sentence.partition("no flow matches")[0]
    (problem,) = json.loads(status)["problems"]
    assert reason in problem["reason"]


def test_ofctl_rest_takes_the_flows_of_a_handout_and_status_knows_the_lab(user: User) -> None:
    def add_flow(port: int) -> str:
        actions = [{"type": "SET_QUEUE", "queue_id": 1}, {"type": "OUTPUT", "port": 3 - port}]
        flow = {"dpid": 1, "match": {"in_port": port}, "actions": actions}
        return f"{CURL} -d '{json.dumps(flow)}' localhost:8080/stats/flowentry/add"

    _, well, first, second, flows, refused, traced, warned, pinged = type_into_mininet(
        user,
        "ryu-manager /usr/lib/python3/dist-packages/ryu/app/ofctl_rest.py >app.log 2>&1 & listens 8080",
        "--controller remote --wait",
        AWAIT_SWITCH,
        "vswitchctl status",
        add_flow(1),
        add_flow(2),
        f"{CURL} localhost:8080/stats/flow/1",
        f"{CURL} -w ' %{{http_code}}' localhost:8080/stats/queue/1/77",
        "vswitchctl trace h1 h2",
        "vswitchctl status",
        "vswitchctl ping h1 h2",
    )
    assert "All is well" in well
    assert "set_queue" not in well
    assert first == second == ""
    assert sorted(flow["actions"][-1] for flow in json.loads(flows)["1"]) == ["OUTPUT:1", "OUTPUT:2"]
    assert re.search(r"has refused: .*BAD_PORT.* 502", refused)
    assert "set_queue has no effect" in traced
    assert "set_queue has no effect on s1" in warned
    assert "h1 belongs to a lab that Mininet has built" in pinged
    assert "the key" not in (user.home / "app.log").read_text()


def test_ofctl_rest_serves_a_switch_without_its_preferred_version(user: User) -> None:
    (switches,) = type_into_mininet(
        user,
        "ryu-manager ryu.app.ofctl_rest >app.log 2>&1 & listens 8080",
        "--controller remote --switch ovs,protocols=OpenFlow14 --wait",
        AWAIT_SWITCH,
    )
    assert switches == "[1]"


def test_a_sample_of_ryu_is_found_where_the_printed_command_puts_it(user: User) -> None:
    refusal = user.in_sandbox("ryu-manager ryu.app.rest_qos", code=1)
    assert re.search(r"fetch them outside the sandbox with: git clone .* ~/ryu\n", refusal)
    user.run("mkdir", "-p", "ryu/ryu/app")
    user.save("ryu/ryu/app/rest_qos.py", "raise SystemExit('the sample has run')\n")
    assert "the sample has run" in user.in_sandbox("cd /; ryu-manager ryu.app.rest_qos", code=1)
    assert "the file mine.py does not exist" in user.in_sandbox("ryu-manager mine.py", code=1)


def test_the_database_listens_for_a_manager(user: User) -> None:
    script = "sudo ovs-vsctl set-manager ptcp:6632; listens 6632; ovsdb-client list-dbs tcp:127.0.0.1:6632"
    assert "Open_vSwitch" in user.in_sandbox(LISTENS + script)


def test_hosts_for_cpu_limits_start_and_only_a_limit_warns(user: User) -> None:
    user.save("lab.py", LIMITED_HOSTS)
    unlimited = user.in_sandbox("sudo python3 lab.py")
    assert "1 received" in unlimited
    assert "cgroup" not in unlimited
    limited = user.in_sandbox("sudo python3 lab.py 0.25")
    assert "1 received" in limited
    assert limited.count("the hosts run without their CPU limits") == 1


def test_frr_learns_a_route_although_the_servers_configuration_is_secret(user: User) -> None:
    assert "Permission denied" in user.run("cat", "/etc/frr/daemons", code=1)
    printed = user.in_sandbox(f"{OSPF}\ncat /run/host/etc/frr/daemons || true")
    assert "Full" in printed
    assert "daemons: Permission denied" in printed


def test_the_frr_of_one_student_does_not_trouble_another(tmp_path: Path) -> None:
    for number in range(2):
        printed = User(tmp_path / f"home{number}", number).in_sandbox("/usr/lib/frr/frrinit.sh start")
        assert "Started watchfrr" in printed
        assert "Permission denied" not in printed


def test_hosts_inherit_the_settings_that_a_handout_makes_before_it_starts_mininet(user: User) -> None:
    settings = {
        "tcp_congestion_control": "reno",
        "tcp_rmem": "4096 50000 700000",
        "tcp_wmem": "4096 60000 800000",
        "ip_forward": "1",
        "conf.all.rp_filter": "1",
        "conf.default.rp_filter": "1",
    }
    assignments = " ".join(f"net.ipv4.{name}='{value}'" for name, value in settings.items())
    user.save("post", "".join(f"h1 sysctl -n net.ipv4.{name} >>inherited\n" for name in settings))
    user.in_sandbox(f"sudo sysctl -w {assignments}; sudo mn --post post --test none")
    assert (user.home / "inherited").read_text().expandtabs(1).splitlines() == list(settings.values())
