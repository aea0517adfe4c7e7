"""Applies a network with ACLs, and runs real clients and servers in its namespaces."""

import contextlib
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from vswitchctl.runtime.time_scale import scaled

ANSWERED, SILENCE = scaled(30.0), 1.5
"""Seconds to wait for what comes on a slow machine, too, and for what must not come."""

WEB, CLIENT, OTHER = ("10.1.0.11", "fd00:1::11"), ("10.1.0.21", "fd00:1::21"), ("10.1.0.22", "fd00:1::22")
RULE_80 = "    - {direction: in, action: allow, protocol: tcp, ports: [80], from: {group: clients}}\n"

SERVER = """
import socket, sys, threading
def serve(family, port):
    listener = socket.create_server(("::" if family == socket.AF_INET6 else "0.0.0.0", port), family=family)
    def loop():
        while True:
            connection, _ = listener.accept()
            threading.Thread(target=echo, args=(connection,), daemon=True).start()
    threading.Thread(target=loop, daemon=True).start()
def echo(connection):
    while data := connection.recv(100):
        connection.sendall(data)
for port in map(int, sys.argv[1:]):
    serve(socket.AF_INET, port)
    serve(socket.AF_INET6, port)
print("ready", flush=True)
sys.stdin.read()
"""
ASK = """
import socket, sys
kind, address, port = sys.argv[1], sys.argv[2], int(sys.argv[3])
family = socket.AF_INET6 if ":" in address else socket.AF_INET
with socket.socket(family, socket.SOCK_STREAM if kind == "tcp" else socket.SOCK_DGRAM) as asking:
    asking.settimeout(float(sys.argv[4]))
    try:
        asking.connect((address, port))
        asking.send(b"question")
        print(asking.recv(100).decode())
    except ConnectionRefusedError:
        print("refused")
    except TimeoutError:
        print("silence")
"""
TALK = """
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), 30) as talking:
    for line in sys.stdin:
        patience, _, word = line.partition(" ")
        talking.settimeout(float(patience))
        try:
            talking.send(word.encode())
            print(talking.recv(100).decode().strip(), flush=True)
        except TimeoutError:
            print("silence", flush=True)
        except ConnectionResetError:
            print("reset", flush=True)
"""


def example() -> str:
    """The documents' policy."""
    return documents.topology("web-acl")


def neighbour() -> str:
    """The same addresses for another tenant, in a topology of its own, with everything open."""
    text = yaml.safe_load(example())
    interfaces = {n: node["interfaces"] for n, node in text["nodes"].items() if "interfaces" in node}
    nodes = {
        f"blue-{name}": {
            "kind": "namespace",
            "tenant": "blue",
            "interfaces": {"eth0": {"network": "blue-web", "ip": found["eth0"]["ip"]}},
        }
        for name, found in interfaces.items()
    }
    data = {
        "name": "blue",
        "tenants": {"blue": {}},
        "networks": {"blue-web": {"tenant": "blue", "subnets": ["10.1.0.0/24", "fd00:1::/64"]}},
        "nodes": {"br-blue": {"kind": "bridge"}, **nodes},
        "links": [{"ends": [f"{name}:eth0", "br-blue"]} for name in nodes],
    }
    data["nodes"]["blue-web"]["interfaces"]["eth0"]["acls"] = "open"
    data["acls"] = {"open": [{"direction": "in", "action": "allow"}]}
    return yaml.safe_dump(data)


def inside(namespace: str, program: str, *arguments: str) -> list[str]:
    return ["ip", "netns", "exec", namespace, sys.executable, "-c", program, *arguments]


@contextlib.contextmanager
def process(namespace: str, program: str, *arguments: str) -> Iterator[subprocess.Popen[str]]:
    argv = inside(namespace, program, *arguments)
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as started:
        try:
            yield started
        finally:
            started.kill()


@contextlib.contextmanager
def server(namespace: str, *ports: int) -> Iterator[None]:
    with process(namespace, SERVER, *map(str, ports)) as started:
        assert started.stdout is not None and started.stdout.readline() == "ready\n"
        yield


def ask(namespace: str, address: str, port: int, kind: str = "tcp", patience: float = ANSWERED) -> str:
    return run(*inside(namespace, ASK, kind, address, str(port), str(patience))).strip()


def pings(namespace: str, address: str, patience: float = ANSWERED) -> bool:
    wait = ("-c", "1", "-W", str(patience))
    said = run("ip", "netns", "exec", namespace, "ping", *wait, address, check=False)
    return " 0% packet loss" in said


def say(talking: subprocess.Popen[str], word: str, patience: float = ANSWERED) -> str:
    """What comes back, or 'silence' after this time."""
    assert talking.stdin is not None and talking.stdout is not None
    talking.stdin.write(f"{patience} {word}\n")
    talking.stdin.flush()
    return talking.stdout.readline().strip()


def apply_lan(stack: Stack, file: Path, text: str) -> None:
    """Write and apply a topology of namespaces 'web', 'client' and 'other', ready to talk."""
    file.write_text(text)
    stack.apply(file)
    for namespace in ("web", "client", "other"):
        # IPv6 addresses are usable once duplicate address detection is through (RFC 4862).
        run("ip", "netns", "exec", namespace, "sysctl", "-qw", "net.ipv6.conf.all.accept_dad=0", check=False)


def zones_of(stack: Stack, bridge: str) -> dict[str, int]:
    """Port number -> zone of the interfaces with ACLs."""
    found = re.findall(
        r"table=40, .*in_port=(\w+) .*load:(0x\w+)->NXM_NX_REG3\[0\.\.15\]", stack.ofctl("dump-flows", bridge)
    )
    return {port: int(zone, 16) for port, zone in found}
