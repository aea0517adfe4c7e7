"""The machines of the site whose guests are WireGuard clients."""

import re

from tests.support.twins.design import ECHO, HTTP, Vm
from tests.support.vms.hypervisor import Hypervisor

_START = """
ip netns add {space}; ip link add {space} up type veth peer eth0 netns {space}
ip address add 198.18.{number}.1/24 dev {space}; ip -n {space} address add 198.18.{number}.2/24 dev eth0
ip -n {space} link set eth0 up; ip -n {space} link set lo up
mkdir -p /etc/netns/{space}; : >/etc/netns/{space}/resolv.conf
printf '#!/bin/sh\\ncat >/etc/resolv.conf\\n' >{directory}/resolvconf; chmod +x {directory}/resolvconf
PATH={directory}:$PATH ip netns exec {space} wg-quick up {config} >/dev/null 2>&1
for port in {ports}; do
    ip netns exec {space} setsid busybox nc -ll -p $port -e cat </dev/null >/dev/null 2>&1 &
done
"""

_NETCAT = """
netcat() {
    if [ $1 = -z ]; then timeout ${2#-w} bash -c "</dev/tcp/$3/$4"; else busybox nc "$@" >/dev/null 2>&1; fi
}
exec 2>/dev/null
"""
"""This stands for the guests' program of that name."""


class Laptop:
    """A namespace that sends all its packets into the tunnel. `run` works like that of a guest's console."""

    def __init__(self, host: Hypervisor, vm: Vm, number: int) -> None:
        self._host = host
        self._space = f"pc-{vm.name}"
        text = host.stack.cli("vpn", "config", vm.name).replace("YOUR_PRIVATE_KEY", vm.keys.private)
        text = re.sub("Endpoint = .*:", f"Endpoint = 198.18.{number}.1:", text)
        config = host.directory / f"wg-{vm.name}.conf"
        config.write_text(re.sub("AllowedIPs = .*", "AllowedIPs = 0.0.0.0/1, 128.0.0.0/1", text))
        words = {"space": self._space, "number": number, "directory": host.directory, "config": config}
        host.run("sh", "-ec", _START.format(**words, ports=f"{HTTP} {ECHO}"))

    def run(self, command: str) -> tuple[int, str]:
        # A job in the background must not keep the output open, so that goes through a file.
        output = self._host.directory / f"{self._space}.out"
        script = f"{_NETCAT} exec >{output} </dev/null; {command}"
        has_succeeded = self._host.succeeds("ip", "netns", "exec", self._space, "bash", "-c", script)
        return int(not has_succeeded), output.read_text()
