"""A hypervisor with a LAN and libvirt's network `default`, and the steps of its owner."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.paths import ROOT
from tests.support.vms.console import Console
from tests.support.vms.hypervisor import Hypervisor
from tests.support.vms.libvirt_networks import start_network
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

GATEWAY, HOST, OUTSIDE = "192.168.122.1", "192.0.2.10", "192.0.2.1"

LAN = f"""
ip netns add lan; ip link add eth0 up type veth peer name eth0 netns lan
ip -n lan address add {OUTSIDE}/24 dev eth0; ip -n lan link set eth0 up
"""
_NAT_WITHOUT_IPTABLES = """
mount --bind /bin/true /usr/sbin/iptables
nft 'table ip libvirt { chain out { type nat hook postrouting priority 100
    iifname virbr0 oif eth0 masquerade; }; }'
"""
"""The kernel of `kernel-vm --built-uml` lacks the iptables extensions that libvirt's NAT needs."""


def connect_to_lan(host: Hypervisor) -> None:
    host.run("sh", "-ec", f"{LAN} ip address add {HOST}/24 dev eth0; ip route add default via {OUTSIDE}")
    if not host.succeeds("iptables", "-A", "OUTPUT", "-m", "conntrack", "--ctstate", "NEW"):
        host.run("sh", "-ec", _NAT_WITHOUT_IPTABLES)


def start_default(host: Hypervisor, xml: str, name: str = "default") -> None:
    connect_to_lan(host)
    start_network(host, name, xml)
    host.virsh("net-autostart", name)


def install_hooks(host: Hypervisor) -> None:
    """Install the hooks as the package does. libvirtd looks for them only when it starts."""
    for driver in ("network", "qemu"):
        directory = host.machine.path(f"/etc/libvirt/hooks/{driver}.d")
        directory.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / "vswitchctl/etc/libvirt-hook", directory / "vswitchctl")
    host.kill_libvirtd()
    host.start_libvirtd()


def reaches(guest: Console, *addresses: str) -> None:
    for address in addresses:
        until(lambda to=address: guest.succeeds(f"ping -c1 -W2 {to}"), f"a reply from {address}", scaled(60))


def address_of(guest: Console, device: str = "eth0") -> str:
    found = re.search(r"inet ([0-9.]+)", guest.run(f"ip -4 address show {device}")[1])
    return found[1] if found else ""


def fetch(host: Hypervisor, address: str, namespace: str = "") -> str:
    """Return the name of the guest whose web server replies to the host or to a namespace, or ''."""
    inside = ("ip", "netns", "exec", namespace) if namespace else ()
    curl = ("curl", "-qgs", "--noproxy", "*", "-m", str(scaled(2)), f"http://{address}/")
    return host.run(*inside, *curl, check=False).strip()


def run_release(host: Hypervisor, release: Path, *arguments: str) -> str:
    """Run a command of the release that is installed in a folder."""
    program = "import sys; from vswitchctl.cli.main import main; sys.exit(main())"
    command = [*host.prefix, sys.executable, "-Pc", program, *arguments]
    environment = {**host.stack.env, "PYTHONPATH": str(release)}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
