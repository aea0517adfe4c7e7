"""Users without any privilege run Debian's Mininet and the commands of a handout in their sandboxes."""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.ordinary_users import User
from tests.support.waiting import until
from vswitchctl.sandbox.host_entries import MAX_ENTRIES

pytestmark = pytest.mark.userspace_only

TMP = Path("/tmp")

LAB = """
from mininet.link import TCLink
from mininet.net import Mininet
from mininet.node import Controller

net = Mininet(controller=Controller, link=TCLink, waitConnected=True)
net.addController("c0")
s1 = net.addSwitch("s1")
for name in ("h1", "h2"):
    net.addLink(net.addHost(name), s1, bw=10)
net.start()
print("first", net.iperf(seconds=1))
net["h1"].intf().config(bw=5)
late = net.addHost("h3")
s1.attach(net.addLink(late, s1).intf2)
late.setIP("10.0.0.3/8")
print("late", net.iperf([net["h1"], late], seconds=1))
net.stop()
"""

REMOTE_LAB = """
import os
from mininet.net import Mininet
from mininet.node import RemoteController
from mininet.topo import SingleSwitchTopo

net = Mininet(SingleSwitchTopo(2), controller=RemoteController)
net.start()
net["h1"].cmd("ping -c 1 -w 30 10.0.0.2 >result")
net["h2"].popen(["touch", os.path.abspath("spawned")]).wait()
net.stop()
"""

DHCP_LAB = """
from mininet.net import Mininet
from mininet.topo import SingleSwitchTopo

net = Mininet(SingleSwitchTopo(2), waitConnected=True)
net.start()
net["h1"].cmdPrint("dnsmasq -F 10.0.0.50,10.0.0.50 -O 6,10.0.0.53 --no-ping --log-facility /var/log/dns.log")
print(net["h2"].cmd("ifconfig h2-eth0 0; timeout 20 dhclient h2-eth0; ip address"))
net.stop()
"""

HANDOUT = """
cat >steps <<END
h1 ping -i 0.2 -w 400 -s $SIZE h2 >/tmp/ping.out &
h3 echo $SIZE >/tmp/index.html; python -m http.server --directory /tmp 80 >/tmp/web.log 2>&1 &
h1 curl --silent --noproxy '*' --retry 60 --retry-all-errors --retry-delay 1 h3 | sed s/^/page-/
END
tmux new-session -d -s lab
await() {
    for _ in {1..300}; do tmux capture-pane -p -S - -t lab | grep "$1" && return; sleep 0.3; done
    tmux capture-pane -p -S - -t lab >&2
    false
}
tmux send-keys -t lab 'sudo mn --topo single,3 --mac' Enter
await 'mininet>' >&2
tmux send-keys -t lab 'source steps' Enter
await 'page-[0-9]'
"""


@pytest.fixture
def user(tmp_path: Path) -> User:
    return User(tmp_path / "home")


@pytest.fixture
def prefix() -> Iterator[str]:
    """Yield a name that no other file in the host's /tmp begins with."""
    with tempfile.NamedTemporaryFile(dir=TMP) as reserved:
        yield reserved.name
        for file in TMP.glob(f"{Path(reserved.name).name}.*"):
            if file.is_dir() and not file.is_symlink():
                shutil.rmtree(file)
            else:
                file.unlink()


@pytest.mark.ci
def test_a_script_carries_tcp_with_the_default_controller(user: User) -> None:
    user.save("lab.py", LAB)
    printed = user.in_sandbox("sudo -E python lab.py")
    first, late = (float(rate) for rate in re.findall(r"(?m)^(?:first|late) \['([\d.]+) Mbits", printed))
    assert 5 < first < 11
    assert 2 < late < 6
    assert "are now in" not in printed
    assert not user.processes()


def test_an_app_serves_both_ports_and_its_routes_as_under_ryu(user: User) -> None:
    user.save("post", "sh curl --silent --noproxy '*' localhost:8080/stats/switches\n")
    printed = user.in_sandbox("""
        ryu-manager ryu.app.simple_switch_13 ryu.app.ofctl_rest >app.log 2>&1 &
        until grep -q 6633 app.log; do sleep 0.1; done
        sudo mn --controller remote --test pingall
        sudo mn --controller remote,port=6633 --test pingall --post post
    """)
    assert printed.count("0% dropped (2/2 received)") == 2
    assert "[1]" in printed


@pytest.mark.parametrize("wait", ["true", "cat"], ids=["client closes", "server closes"])
def test_iperf_gives_mininet_a_rate_for_its_empty_connection(user: User, wait: str) -> None:
    printed = user.in_sandbox(f"""
        iperf -p 5001 -s >server.txt 2>&1 &
        until bash -c '{wait} </dev/tcp/127.0.0.1/5001' 2>/dev/null; do sleep 0.1; done
        until grep 'read tcp' server.txt; do sleep 0.1; done
    """)
    assert "/sec" in printed


def test_mininet_works_as_the_first_command_of_a_new_sandbox(user: User) -> None:
    assert "0% dropped (2/2 received)" in user.in_sandbox("sudo mn --test pingall")


def test_an_app_that_starts_before_the_switch_serves_mininet(user: User) -> None:
    printed = user.in_sandbox("""
        ryu-manager ryu.app.simple_switch_13 >app.log 2>&1 &
        sudo mn --controller remote --wait --test pingall
    """)
    assert "0% dropped (2/2 received)" in printed


def test_mininet_starts_ryu_with_its_default_app(user: User) -> None:
    user.save("post", "sh ovs-ofctl dump-flows s1\n")
    printed = user.in_sandbox("sudo mn --controller ryu --mac --test pingall --post post")
    assert "0% dropped (2/2 received)" in printed
    assert "dl_src=00:00:00:00:00:01,dl_dst=00:00:00:00:00:02 actions=output:2" in printed


def test_a_bridge_that_a_user_adds_carries_tcp(user: User) -> None:
    printed = user.in_sandbox("""
        sudo ovs-vsctl --may-exist add-br br0
        for n in 1 2; do
            sudo ip netns add n$n
            sudo ip link add p$n up type veth peer name eth0 netns n$n
            sudo ovs-vsctl add-port br0 p$n
            sudo ip -n n$n address add 10.0.0.$n/24 dev eth0
            sudo ip -n n$n link set eth0 up
        done
        ip netns exec n1 socat TCP-LISTEN:80 'EXEC:echo greeting' &
        ip netns exec n2 socat -u TCP:10.0.0.1:80,retry=5,connect-timeout=2 -
        ovs-vsctl add-br fake br0 10
        ovs-vsctl add-br br0 || echo "code $?"
    """)
    assert "greeting" in printed
    assert "code 1" in printed


def test_the_clean_up_deletes_nothing_outside_and_the_files_in_tmp_survive(user: User, prefix: str) -> None:
    user.run("sh", "-ec", f"for end in log out txt; do echo mine >{prefix}.$end; done; mkdir -p .ssh/mn")
    user.save(".ssh/mn/socket", "")
    printed = user.in_sandbox(f"""
        sudo mn -c
        echo inside >{prefix}.log
        echo edited >>{prefix}.txt
    """)
    assert Path(f"{prefix}.log").read_text() == Path(f"{prefix}.out").read_text() == "mine\n"
    assert Path(f"{prefix}.txt").read_text() == "mine\nedited\n"
    assert (user.home / ".ssh/mn/socket").exists()
    kept = Path(re.search(r"are now in (\S+)", printed)[1])
    (file,) = kept.iterdir()
    assert (file.read_text(), kept.stat().st_mode & 0o777) == ("inside\n", 0o700)
    file.unlink()
    kept.rmdir()


def test_the_files_of_the_hosts_tmp_are_real_files_and_outlast_the_lab(user: User, prefix: str) -> None:
    user.run(
        "sh",
        "-ec",
        f"""
        mkdir {prefix}.dir "{prefix}.$(printf '\\377')"
        touch {prefix}.dir/empty
        for file in {prefix}.dir/lab.py {prefix}.dir/notes.log {prefix}.txt {prefix}.moved; do
            echo original >$file
        done
        ln -s {prefix}.txt {prefix}.link
    """,
    )
    printed = user.in_sandbox(f"""
        cp -r {prefix}.dir mine; echo solution >mine/lab.py
        cp -a {prefix}.txt copy; echo solution >copy
        cp -a {prefix}.link link
        tar cf all.tar {prefix}.dir/lab.py {prefix}.txt
        mv {prefix}.moved moved || true
        sed -i s/original/edited/ {prefix}.dir/notes.log
        sed -i s/original/edited/ {prefix}.txt || echo refused
        sudo mn -c
        mount --make-rshared /
    """)
    assert "refused" in printed
    assert "are now in" not in printed
    assert Path(f"{prefix}.dir/lab.py").read_text() == Path(f"{prefix}.txt").read_text() == "original\n"
    assert Path(f"{prefix}.dir/notes.log").read_text() == "edited\n"
    assert Path(f"{prefix}.dir/empty").exists()
    assert user.run("cat", "mine/lab.py", "moved", "link") == "solution\noriginal\noriginal\n"
    assert user.run("tar", "xOPf", "all.tar") == "original\n" * 2


def test_a_lab_follows_a_file_that_the_host_replaces_or_deletes(user: User, prefix: str) -> None:
    user.run("sh", "-ec", f"echo old >{prefix}.txt; echo old >{prefix}.gone")
    user.in_sandbox(f"""
        sed -i s/old/new/ /run/host{prefix}.txt
        rm /run/host{prefix}.gone
        timeout 10 sh -c 'until grep new {prefix}.txt && ! test -e {prefix}.gone; do sleep 0.1; done'
        echo more >>{prefix}.txt
    """)
    assert Path(f"{prefix}.txt").read_text() == "new\nmore\n"


def test_a_crowded_tmp_hides_no_file_of_the_user(user: User, prefix: str) -> None:
    user.run("sh", "-c", f"echo mine >{prefix}.txt")
    for number in range(MAX_ENTRIES + 1):
        Path(f"{prefix}.{number}").touch()
    printed = user.in_sandbox(
        f"cat {prefix}.txt; touch {prefix}.empty; ls /run/host/tmp/*/{Path(prefix).name}.empty"
    )
    content, file = printed.splitlines()[-2:]
    assert content == "mine"
    assert not Path(file.removeprefix("/run/host")).parent.exists()


def test_a_handout_gets_a_lease_and_changes_system_files_only_in_its_lab(user: User) -> None:
    files = [Path("/etc", name) for name in ("hosts", "resolv.conf", "dhcp/dhclient.conf")]
    before = [file.read_text() for file in files]
    user.save("lab.py", DHCP_LAB)
    printed = user.in_sandbox("""
        echo 10.0.0.1 web.example | sudo tee -a /etc/hosts >/dev/null
        sudo sed -i '1i timeout 15;' /etc/dhcp/dhclient.conf
        sudo python3 lab.py
        getent hosts web.example localhost
        cat /etc/resolv.conf /var/lib/dhcp/dhclient.leases /var/lib/misc/dnsmasq.leases /var/log/dns.log
    """)
    for text in (
        "inet 10.0.0.50/",
        "nameserver 10.0.0.53",
        "fixed-address 10.0.0.50",
        "DHCPACK",
        "web.example",
    ):
        assert text in printed
    assert [file.read_text() for file in files] == before
    assert not Path("/var/log/dns.log").exists()


def test_the_controllers_have_the_names_by_which_handouts_end_them(user: User) -> None:
    printed = user.in_sandbox("""
        ryu-manager --version
        osken-manager --version
        start() {
            $1 ryu.app.simple_switch_13 >$1.log 2>&1 &
            timeout 30 sh -c "until grep -q 6633 $1.log; do sleep 0.1; done"
        }
        start osken-manager
        pgrep -f osken-manager | grep -x $!
        killall --wait osken-manager
        start ryu-manager
        controller ptcp:7000 &
        sudo mn -c
        echo "listening: $(ss -Hltn 'sport = 6653 or sport = 7000')."
    """)
    assert re.search(r"(?m)^ryu-manager .*os-ken \d.*\nosken-manager .*os-ken \d", printed)
    assert "listening: ." in printed


def test_a_second_terminal_sees_new_files_and_a_killed_lab_leaves_no_directory(
    user: User, prefix: str
) -> None:
    with user.terminal("echo ready") as first:
        first.stdout.readline()
        user.run("sh", "-c", f"echo new >{prefix}.txt")
        assert user.in_sandbox(f"cat {prefix}.txt; touch {prefix}.empty") == "new\n"
        (file,) = TMP.glob(f"vswitchctl-lab-*/{Path(prefix).name}.empty")
        first.kill()
    until(lambda: not file.parent.exists(), "the lab's /tmp is gone")


@pytest.mark.parametrize("count", [2, pytest.param(10, marks=pytest.mark.soak)])
def test_users_follow_the_same_handout_while_others_clean_up(tmp_path: Path, count: int) -> None:
    users = [User(tmp_path / str(number), number) for number in range(count)]
    with ExitStack() as stack:
        terminals = [
            stack.enter_context(user.terminal(f"export SIZE={user.uid % 1000}; {HANDOUT}")) for user in users
        ]
        for user, terminal in zip(users, terminals, strict=True):
            assert terminal.stdout.readline().split()[-1] == f"page-{user.uid % 1000}"
        for user in users:  # Each user's lab is checked after all earlier users have cleaned up.
            printed = user.in_sandbox("tcpdump -ni s1-eth2 -c 4 icmp; cat /tmp/ping.out; sudo mn -c")
            size = str(user.uid % 1000 + 8)
            assert re.findall(r"seq \d+, length (\d+)", printed) == [size] * 4
            assert set(re.findall(r"(\d+) bytes from", printed)) == {size}
            assert (
                user.in_sandbox("rm /tmp/index.html; ovs-vsctl list-br; tmux list-sessions -F '#S'")
                == "lab\n"
            )
    assert not any(user.processes() for user in users)


def test_a_window_of_a_host_opens_on_a_forwarded_display_for_its_user_alone(
    user: User, tmp_path: Path
) -> None:
    user.run("xauth", "add", "unix:77", ".", os.urandom(16).hex())  # sshd stores its cookie like this.
    server = [
        "Xvfb",
        ":77",
        "-listen",
        "tcp",
        "-nolisten",
        "unix",
        "-nolisten",
        "local",
        "-nolock",
        "-noreset",
    ]
    server += ["-displayfd", "1", "-auth", str(user.home / ".Xauthority")]
    other = User(tmp_path / "other", 1)
    with ExitStack() as stack:
        display = stack.enter_context(subprocess.Popen(server, stdout=subprocess.PIPE))
        stack.callback(display.terminate)
        display.stdout.readline()
        stack.enter_context(user.terminal("echo ready")).stdout.readline()
        user.prefix += ["env", "DISPLAY=localhost:77.0"]
        other.prefix += ["env", "DISPLAY=localhost:77.0"]
        wait = "for _ in $(seq 99); do xwininfo -root -tree | grep Node && break; sleep 0.2; done"
        user.save("steps", f"xterm h1\nsh {wait}\n")
        assert "Node: h1" in user.in_sandbox("sudo mn <steps; xdpyinfo >/dev/null")
        assert "unable to open display" in other.in_sandbox("xdpyinfo", code=1)
        user.prefix += ["DISPLAY=:77"]  # The relay has ended with its session, although the sandbox has not.
        assert "unable to open display" in user.in_sandbox("xdpyinfo", code=1)


def test_a_web_server_is_published_for_its_user_alone(user: User, tmp_path: Path) -> None:
    user.save("index.html", "my page")
    script = "python3 -um http.server 8000 --bind 127.0.0.1 & cat"
    command = [*user.prefix, "vswitchctl", "sandbox", "--publish", "8000", "sh", "-c", script]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, text=True, **pipes) as lab:
        request = ("curl", "--silent", "--noproxy", "*", lab.stderr.readline().split()[-1])
        assert "Serving" in lab.stdout.readline()
        assert user.run(*request) == "my page"
        assert "another user" in User(tmp_path / "other", 1).run(*request)
        lab.communicate()


def test_the_files_of_a_teacher_work_for_a_student(tmp_path: Path) -> None:
    teacher = User(tmp_path / "teacher")
    student = User(tmp_path / "a student", 1)
    teacher.save("lab.py", REMOTE_LAB)
    teacher.in_sandbox("vswitchctl import mininet lab.py --controller app -o lab.yaml --commands lab.sh")
    for name in ("lab.yaml", "lab.sh"):
        text = (teacher.home / name).read_text()
        assert str(teacher.home) not in text
        student.save(name, text)
    student.in_sandbox("""
        vswitchctl apply lab.yaml --yes
        vswitchctl app run ryu.app.simple_switch_13 >app.log 2>&1 &
        sudo sh lab.sh
    """)
    assert "1 received" in (student.home / "result").read_text()
    assert (student.home / "spawned").exists()


def test_the_import_finds_a_controller_at_the_older_port(user: User) -> None:
    user.save("lab.py", REMOTE_LAB)
    printed = user.in_sandbox("""
        vswitchctl import mininet --topo minimal --controller remote -o without.yaml
        ovs-testcontroller --detach ptcp:6633
        vswitchctl import mininet --topo minimal --controller remote -o option.yaml
        vswitchctl import mininet lab.py -o script.yaml
        grep -o '127.0.0.1:66..' without.yaml option.yaml script.yaml
    """)
    for line in ("without.yaml:127.0.0.1:6653", "option.yaml:127.0.0.1:6633", "script.yaml:127.0.0.1:6633"):
        assert line in printed


def test_the_doctor_of_a_sandbox_judges_the_limits_of_the_host(user: User) -> None:
    table = subprocess.check_output(["ip", "-4", "ntable", "show"], text=True)
    neighbours = int(re.search(r"thresh3 (\d+)", table)[1])
    terminals = int(Path("/proc/sys/kernel/pty/max").read_text())
    printed = user.in_sandbox("vswitchctl doctor --json || true; vswitchctl status")
    assert '"sandboxes"' in printed
    assert (f"gc_thresh3 = {neighbours}" in printed) == (neighbours < 16384)
    assert (f"pty.max = {terminals}" in printed) == (terminals < 20000)
    assert "All is well" in printed
