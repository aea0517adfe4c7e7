"""Machines on the internet that connect to a hub with an unedited configuration and wg-quick."""

import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from ipaddress import ip_network
from pathlib import Path

from tests.support.commands import inside, run
from tests.support.scenarios.outsiders import outsider

HOST_ADDRESS = "192.0.2.1"
OFFICE_SUBNETS = ("192.168.7.0/24", "fd00:7::/64")
DESK = ("192.168.7.5", "fd00:7::5")

# wg-quick passes the key DNS to this program. `ip netns exec` gives each laptop a resolv.conf of its own.
RESOLVCONF = """#!/bin/sh
if [ "$1" = -a ]; then cat >/etc/resolv.conf; fi
"""


class Internet:
    """A switch with the host on it, which is the host's default route."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self._machines: list[str] = []
        (directory / "resolvconf").write_text(RESOLVCONF)
        (directory / "resolvconf").chmod(0o755)

    def machine(self, name: str) -> str:
        """Return the namespace of a machine, which is created on first use."""
        if name not in self._machines:
            self._machines.append(name)
            run("ip", "netns", "add", name)
            self._stack.callback(run, "ip", "netns", "del", name)
            pair = (name, "up", "master", "switch", "type", "veth", "peer", "eth0", "netns", name)
            inside("ip", "link", "add", "name", *pair, namespace="internet")
            inside(
                "ip",
                "address",
                "add",
                f"192.0.2.{10 + len(self._machines)}/24",
                "dev",
                "eth0",
                namespace=name,
            )
            for device in ("lo", "eth0"):
                inside("ip", "link", "set", device, "up", namespace=name)
        return name

    def connect(self, name: str, config: str) -> str:
        """Run wg-quick on a machine, whose device gets its name."""
        self.machine(name)
        file = self._directory / f"wg{name}.conf"
        file.touch(0o600)
        file.write_text(config)
        (self._directory / f"{name}.resolv").touch()
        self.run_on(name, "wg-quick", "up", str(file))
        self._stack.callback(inside, "ip", "link", "del", file.stem, namespace=name, check=False)
        return name

    def add_desk(self, router: str) -> str:
        """Return the machine that has the addresses `DESK` behind the router of an office."""
        desk = self.machine("desk")
        inside(
            "ip", "link", "add", "lan", "up", "type", "veth", "peer", "lan", "netns", desk, namespace=router
        )
        inside("ip", "link", "set", "lan", "up", namespace=desk)
        inside("sysctl", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1", namespace=router)
        for subnet in map(ip_network, OFFICE_SUBNETS):
            for namespace, address in ((router, subnet[1]), (desk, subnet[5])):
                inside(
                    "ip", "address", "add", f"{address}/{subnet.prefixlen}", "dev", "lan", namespace=namespace
                )
            inside("ip", "route", "add", "default", "via", str(subnet[1]), namespace=desk)
        return desk

    def run_on(self, name: str, *argv: str) -> str:
        """Run a program with the machine's own resolv.conf."""
        mount = f"mount --bind {self._directory}/{name}.resolv /etc/resolv.conf"
        script = f'{mount} && PATH={self._directory}:$PATH "$@"'
        return inside("sh", "-c", script, "sh", *argv, namespace=name)


@contextmanager
def internet(directory: Path) -> Iterator[Internet]:
    with outsider("internet", "vpn-wan", "198.51.100.254/32"), ExitStack() as stack:
        inside("ip", "link", "add", "switch", "up", "type", "bridge", namespace="internet")
        inside("ip", "link", "set", "eth0", "master", "switch", namespace="internet")
        inside("ip", "address", "add", "192.0.2.2/24", "dev", "switch", namespace="internet")
        run("ip", "address", "add", f"{HOST_ADDRESS}/24", "dev", "vpn-wan")
        run("ip", "route", "add", "default", "via", "192.0.2.2")
        yield Internet(directory, stack)


def addresses_in(config: str) -> list[str]:
    """Return the client's addresses, with IPv4 first."""
    (line,) = re.findall(r"(?m)^Address = (.*)$", config)
    return [text.partition("/")[0] for text in line.split(", ")]
