"""Real DHCP clients on the machines of a `Site`. They see neither the files nor the bus of this machine."""

import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.installed.neighbours import DHCPCD, prepared_neighbour
from tests.support.lab.site import Site

# `ip netns exec` gives the command its own mounts. With a read-only /sys, no client waits for udev.
PRIVATE_MOUNTS = """
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs -o mode=755 tmpfs /var/lib
mount -t tmpfs -o mode=755 tmpfs /etc/systemd
mount -o remount,bind,ro /sys
"""

DHCLIENT = r"""
cat >/run/script <<'END'
#!/bin/sh
[ "$reason" = BOUND ] || exit 0
ip address add "$new_ip_address/$new_subnet_mask" dev eth0
ip route add default via "$new_routers"
END
chmod +x /run/script
exec dhclient -d -cf /dev/null -sf /run/script -lf /run/leases -pf /run/pid eth0
"""

# SendDecline turns the conflict detection on (systemd.network(5)).
NETWORKD = r"""
mkdir -p /run/systemd/network
printf '[Match]\nName=eth0\n[Network]\nDHCP=ipv4\n[DHCPv4]\nClientIdentifier=mac\nSendDecline=yes\n' \
    >/run/systemd/network/lan.network
exec /lib/systemd/systemd-networkd
"""


def dhcpcd(*options: str) -> str:
    program = prepared_neighbour(DHCPCD) / "usr/sbin/dhcpcd"
    usual = "--nobackground", "--ipv4only", "--noipv4ll", "--config", "/dev/null", "--script", "/bin/true"
    return "exec " + shlex.join([str(program), *usual, *options, "eth0"])


@contextmanager
def running(site: Site, machine: str, script: str) -> Iterator[None]:
    """Run a shell script on a machine throughout the block. Its output becomes that of the test."""
    command = site.command("ip", "netns", "exec", machine, "sh", "-ec", PRIVATE_MOUNTS + script)
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        try:
            yield
            assert process.poll() is None, f"the program on {machine} has ended"
        finally:
            process.terminate()
