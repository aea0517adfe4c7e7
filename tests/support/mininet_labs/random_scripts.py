"""Writes random Mininet scripts. Their paths stay in the working directory even if a value is missing."""

from random import Random

HOSTS = ("h1", "h2", "h3")

_START = """\
import os, re, subprocess, time
from mininet.link import TCLink
from mininet.net import Mininet
from mininet.node import OVSBridge
top = os.getcwd()
os.environ["FOLDER"] = "sub"
net = Mininet(controller=None, switch=OVSBridge, link=TCLink)
s1 = net.addSwitch("s1")
h1 = net.addHost("h1", privateDirs=[top + "/private"])
h2 = net.addHost("h2", privateDirs=[(top + "/private", top + "/of-%(name)s")])
h3 = net.addHost("h3", defaultRoute="via 10.0.0.1")
"""

# In all lines, H is a host, N its number, and M the number of another.
_DECLARED = (
    'H.setIP("10.0.1.N/16")',
    'H.setMAC("02:00:00:00:00:0N")',
    'H.cmd("ip addr flush dev H-eth0; ip addr add 10.0.0.N/24 dev H-eth0")',
    'H.cmd("ip route add 172.16.0.0/16 via 10.0.0.M")',
    'H.cmd("ip route add 172.17.0.0/16 via 192.168.0.M")',
    'H.setDefaultRoute("via 10.0.0.M")',
    'H.cmd("ip link set H-eth0 mtu 14N0; echo N >>mtu.log")',
    'H.cmd("sysctl -w net.ipv4.ip_forward=1")',
    's1.cmd("ovs-vsctl set port s1-ethN tag=10")',
)
_ADDED = (
    'H.cmd("ifconfig H-eth0:1 10.0.0.10N/8")',
    'H.cmd("ip addr add 10.0.0.20N/32 dev lo")',
    'H.cmd("ip route add 172.18.0.0/16 dev H-eth0")',
    'H.cmd("ip route add blackhole 10.0.0.M")',
    'H.cmd("tc qdisc replace dev H-eth0 root handle 9: tbf rate Nmbit burst 5k latency 50ms")',
    'H.cmd("tc qdisc add dev H-eth0 parent 5:1 handle 99: pfifo limit 4N")',
)
FILE_WORK = (
    'H.cmd("cd sub"); H.cmd("rm -f *.csv")',
    'H.cmd("name=vN"); H.cmd("echo $name >>./$name.log")',
    'H.cmd("rm -f %s/$FOLDER/a.txt" % top)',
    'h1.cmd("echo N >%s/private/a.txt" % top); h1.pexec("cp private/a.txt seen.log")',
    'h2.popen("echo N >private/a.txt", shell=True).wait()',
    'H.popen("echo words > a.txt").wait()',
    'H.popen(["echo $X >env.log"], shell=True, cwd="sub", env={**os.environ, "X": "N"}).wait()',
    'H.popen(["echo", "a  b"], stdout=open("out.log", "w")).wait()',
    'H.pexec(["sh", "-c", "sleep 0.3; echo N >first"]); H.cmd("cp %s/first second" % top)',
    'H.sendCmd("until rm %s/go; do sleep 0.1; done; >served" % top); hM.pexec("touch go"); H.waitOutput()',
    'H.sendCmd("sleep 60; rm a.txt"); time.sleep(1); H.sendInt(); H.waitOutput()',
    'H.cmd("sleep 60 &"); H.cmd("kill -9 %sleep; wait $!"); H.cmd("echo $? >job.log")',
    'p = H.popen(["sleep", "600"]); time.sleep(0.3); p.send_signal(2); p.wait()',
    'os.makedirs("new", exist_ok=True); H.cmd("cd %s/new" % top); H.cmd("rm -f *.txt; cd -")',
    'print(H.cmd("echo N | tee printed.log").strip())',
)
_UNREPEATABLE = (
    'name = H.cmd("echo sub").strip(); H.cmd("rm -f %s/%s/*.txt" % (top, name))',
    'if not re.search("yes", H.cmd("echo yes")): hM.pexec("rm a.txt")',
    'os.system("mkdir made"); H.cmd("cd %s; cd made" % top); H.cmd("rm -f *.txt")',
    'H.pexec("touch flag")\nif not os.path.exists("flag"): H.pexec("rm a.txt")',
)
_EXPERIMENTS = (
    "H.intf().config(bw=1)",
    'H.setIP("10.9.9.N/24")',
    'net.configLinkStatus("H", "s1", "down")',
    "net.delLinkBetween(H, s1)",
)


def write_script(random: Random, lines: list[str], link: str = "") -> str:
    """Return a script with three hosts on a switch that runs the lines, each for a random host."""
    text = _START
    for host in HOSTS:
        parameters = link or random.choice(("", "bw=5", "bw=20"))
        text += f"net.addLink({host}, s1, {parameters})\n"
    text += "net.start()\n"
    for line in lines:
        number, other = random.sample("123", 2)
        # The letters also occur in the names of Mininet's methods.
        filled = line.replace("H", "hN").replace("N", number).replace("M", other)
        text += filled.replace(f"set{other}AC", "setMAC") + "\n"
    return text + "net.stop()\n"


def random_script(seed: int) -> str:
    """Return a script whose commands can all be repeated if the seed is even."""
    random = Random(seed)
    lines = random.choices(_DECLARED, k=7) + random.sample(_ADDED, 3) + random.sample(FILE_WORK, 5)
    if seed % 2:
        lines += (_UNREPEATABLE[seed // 2 % len(_UNREPEATABLE)], random.choice(FILE_WORK))
    return write_script(random, [*lines, "net.pingAll()", random.choice(_EXPERIMENTS)])
