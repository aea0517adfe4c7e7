"""The ways in which guests configure IPv6, each with its real program and in a namespace of its own.

A namespace takes over the TAP device of one NIC of a paused VM, so the product sees only that VM.
"""

import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from tests.support.installed.neighbours import DHCPCD, NETWORK_MANAGER, prepared_neighbour
from tests.support.lab.dhcp_clients import PRIVATE_MOUNTS
from tests.support.vms.hypervisor import Hypervisor

EUI64 = "addr_gen_mode=0"
PRIVATE = "addr_gen_mode=3 use_tempaddr=2"
"""Linux then makes a stable address that reveals no MAC address (RFC 7217), and temporary ones (RFC 8981)."""
BY_PROGRAM = "accept_ra=0"

DHCLIENT = r"""
cat >/run/script <<'END'
#!/bin/sh
[ "$reason" != BOUND6 ] || ip address add "$new_ip6_address/128" dev eth0
END
chmod +x /run/script
until ip -6 address show dev eth0 scope link -tentative | grep -q fe80; do sleep 0.2; done
exec dhclient -6 -d -cf /dev/null -sf /run/script -lf /run/leases -pf /run/pid eth0
"""

NETWORKD = """
mkdir -p /run/systemd/network
cat >/run/systemd/network/lan.network <<END
[Match]
Name=eth0
[Network]
IPv6PrivacyExtensions=yes
[DHCPv6]
DUIDType=link-layer
[IPv6AcceptRA]
Token=prefixstable,0123456789abcdef0123456789abcdef
END
exec /lib/systemd/systemd-networkd
"""

NETWORK_MANAGER_FILES = """
cat >/run/bus.conf <<END
<busconfig><listen>unix:path=/run/bus</listen><policy context="default">
<allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>
END
cat >/run/manager.conf <<END
[main]
dns=none
rc-manager=unmanaged
hostname-mode=none
auth-polkit=false
[device]
managed=1
keep-configuration=no
[keyfile]
path=/run/connections
END
install -D -m 600 /dev/stdin /run/connections/lan.nmconnection <<END
[connection]
id=lan
type=ethernet
interface-name=eth0
[ipv4]
method=disabled
[ipv6]
method=auto
addr-gen-mode=stable-privacy
ip6-privacy=2
END
dbus-daemon --config-file=/run/bus.conf --fork
export DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/bus
"""


class Kind(NamedTuple):
    """`takes_stable` is true if the guest also configures the address that DNS has for it."""

    settings: str
    script: str = "exec sleep infinity"
    takes_stable: bool = True


def list_kinds() -> dict[str, Kind]:
    dhcpcd = shlex.quote(str(prepared_neighbour(DHCPCD) / "usr/sbin/dhcpcd"))
    manager = prepared_neighbour(NETWORK_MANAGER)
    libraries = ":".join(map(str, manager.glob("usr/lib/*-linux-gnu")))
    return {
        "eui64": Kind(EUI64),
        "temporary": Kind(f"{EUI64} use_tempaddr=2"),
        "private": Kind(PRIVATE, takes_stable=False),
        "dhcpcd": Kind(
            BY_PROGRAM,
            "printf 'slaac private\\nipv6only\\nduid\\n' >/run/dhcpcd.conf\n"
            f"exec {dhcpcd} --nobackground --config /run/dhcpcd.conf --script /bin/true eth0",
        ),
        "networkd": Kind(BY_PROGRAM, NETWORKD),
        "dhclient": Kind(PRIVATE, DHCLIENT),
        "networkmanager": Kind(
            BY_PROGRAM,
            f"{NETWORK_MANAGER_FILES}export LD_LIBRARY_PATH={shlex.quote(libraries)}\n"
            f"exec {shlex.quote(str(manager))}/usr/sbin/NetworkManager --debug --config /run/manager.conf",
        ),
        "no-detection": Kind(f"{PRIVATE} dad_transmits=0", DHCLIENT),
    }


def take_over(host: Hypervisor, namespace: str, tap: str, mac: str, settings: str) -> None:
    """Give a namespace the device `eth0`, whose frames enter and leave the host as the TAP device's."""
    wire = f"w-{tap}"
    sysctls = " ".join(f"net.ipv6.conf.eth0.{setting}" for setting in settings.split())
    redirect = "pref 9 u32 match u32 0 0 action mirred"
    host.run(
        "sh",
        "-ec",
        f"""
        ip netns add {namespace}
        ip link add {wire} type veth peer eth0 address {mac} netns {namespace}
        sysctl -qw net.ipv6.conf.{wire}.disable_ipv6=1
        ip link set {wire} up
        tc qdisc add dev {wire} ingress
        tc filter add dev {wire} ingress {redirect} ingress redirect dev {tap}
        tc qdisc replace dev {tap} root handle 1: htb
        tc filter add dev {tap} parent 1: {redirect} egress redirect dev {wire}
        ip netns exec {namespace} sh -ec 'ethtool -K eth0 tx off; sysctl -qw {sysctls}; ip link set eth0 up'
        """,
    )


@contextmanager
def running(host: Hypervisor, namespace: str, script: str) -> Iterator[None]:
    """Run a shell script in a namespace. What it leaves running ends with the hypervisor."""
    command = [*host.prefix, "ip", "netns", "exec", namespace, "sh", "-ec", PRIVATE_MOUNTS + script]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        try:
            yield
            assert process.poll() is None, f"the program in {namespace} has ended"
        finally:
            process.kill()
