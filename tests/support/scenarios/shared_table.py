"""Two tenants whose interfaces share the conntrack table of one host."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack

TENANTS = """
name: shared-table
tenants: {red: {}, blue: {}}
networks: {st-r: {tenant: red, subnets: [10.10.0.0/24]}, st-b: {tenant: blue, subnets: [10.10.0.0/24]}}
nodes:
  st-a: {kind: bridge}
  st-r1: {kind: namespace, tenant: red, interfaces: {eth0: {network: st-r, ip: 10.10.0.11/24, acls: any}}}
  st-r2: {kind: namespace, tenant: red, interfaces: {eth0: {network: st-r, ip: 10.10.0.12/24}}}
  st-b1: {kind: namespace, tenant: blue, interfaces: {eth0: {network: st-b, ip: 10.10.0.11/24, acls: asks}}}
  st-b2: {kind: namespace, tenant: blue, interfaces: {eth0: {network: st-b, ip: 10.10.0.12/24}}}
acls:
  any: [{direction: in, action: allow}, {direction: out, action: allow}]
  asks: [{direction: in, action: deny}]
links:
  - {ends: ["st-r1:eth0", st-a]}
  - {ends: ["st-r2:eth0", st-a]}
  - {ends: ["st-b1:eth0", st-a]}
  - {ends: ["st-b2:eth0", st-a]}
"""
FLOOD = """
import socket, sys
count = int(sys.argv[1])
for first in range(0, count, 30000):
    sending = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    sending.bind(("", 10000 + first // 30000))
    for port in range(20000, 20000 + min(30000, count - first)):
        sending.sendto(b"x", ("10.10.0.12", port))
"""
"""This program opens the given number of UDP connections."""

KERNEL_SETTINGS = Path("/proc/sys/net/netfilter")


def kernel_number(name: str) -> int:
    return int((KERNEL_SETTINGS / name).read_text())


@contextmanager
def keep_udp_connections() -> Iterator[None]:
    """Keep unanswered UDP connections of this network namespace for longer than a test takes."""
    setting = KERNEL_SETTINGS / "nf_conntrack_udp_timeout"
    before = setting.read_text()
    setting.write_text("3000")
    try:
        yield
    finally:
        setting.write_text(before)


def limits(stack: Stack) -> list[int]:
    """Return the limits of all zones that have one."""
    lines = appctl(stack, "dpctl/ct-get-limits").splitlines()
    return [int(line.split(",")[1].removeprefix("limit=")) for line in lines if "," in line]


def findings(stack: Stack, check: str = "connections of an interface") -> list[dict[str, str]]:
    return [one for one in stack.json("doctor") if one["check"] == check]
