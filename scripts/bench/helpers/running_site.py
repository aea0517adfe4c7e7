"""Run a seeded site on a real daemon, and send it commands and requests."""

import json
import os
import select
import shlex
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, chdir, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import httpx
import yaml

from scripts.bench.helpers import every_task, seeded_site
from scripts.bench.helpers.seeded_site import NEXT_HOP, UPLINK, Shape
from scripts.bench.helpers.usage import resident_kb
from vswitchctl.client import Client
from vswitchctl.drivers.syscalls import pidfd_open

VSWITCHCTL = str(Path(sys.executable).with_name("vswitchctl"))
API_ADDRESS = "127.0.0.1:8443"
TIMEOUT = 900

TOKENS = {
    "t1": {"role": "viewer", "tenant": "t1"},
    "viewer": {"role": "viewer"},
    "operator": {"role": "operator"},
}


class PastLimit(RuntimeError):
    """A command has refused a site that exceeds one of the product's limits."""


class Output(NamedTuple):
    """The bytes that a step has produced, and the peak memory of its client."""

    size: int
    peak_kb: int


def watch_peak_memory(pid: int) -> int:
    """Wait until a process ends. The peak that wait4(2) reports would include the memory of its parent."""
    peak_kb = 0
    with os.fdopen(pidfd_open(pid), "rb") as process:
        while not select.select([process], [], [], 0.02)[0]:
            with suppress(StopIteration):  # The process has just ended.
                peak_kb = resident_kb(pid, "VmHWM")
    return peak_kb


def run_command(line: str) -> Output:
    """Run a vswitchctl command. Only a plan may end with 2, which means that it has found changes."""
    with tempfile.TemporaryFile() as output:
        command = [VSWITCHCTL, *shlex.split(line)]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
            peak_kb = watch_peak_memory(process.pid)
        size = output.seek(0, os.SEEK_END)
        if process.returncode not in ((0, 2) if line.startswith("plan") else (0,)):
            output.seek(max(0, size - 2000))
            text = output.read().decode(errors="replace")
            error = PastLimit if "but the limit is" in text else RuntimeError
            raise error(f"vswitchctl {line} failed:\n{text}")
    return Output(size, peak_kb)


def write_files(shape: Shape) -> dict[str, Any]:
    """Write the files that the commands read, and return the bodies of the requests."""
    site = seeded_site.build_site(shape)
    endpoint = seeded_site.build_endpoint(shape, tenant=1, number=200)
    bridge = {"br-small": {"kind": "bridge"}}
    bridges = {name: node for name, node in site["nodes"].items() if node["kind"] == "bridge"}
    files = {
        "site": site,
        "changed": seeded_site.build_site(shape, first_port=9000),
        "empty": {"name": site["name"], "nodes": bridge},
        "small": {"name": "small", "nodes": bridge},
        "bridges": {"name": "bridges", "nodes": bridges, "links": site["links"]},
        "acl": site["acls"]["t1-a1"],
        "group": site["groups"]["t1"],
        "node": endpoint,
    }
    for name, content in files.items():
        Path(f"{name}.yaml").write_text(yaml.safe_dump(content, sort_keys=False))
    run_command("convert site.yaml -o graph.graphml")
    run_command("convert bridges.yaml -o bridges.graphml")
    run_command("convert changed.yaml -o changed.json")
    interface = {"network": "t1", "ip": ["10.1.0.250/24"]}
    return {
        "text": {"text": Path("changed.yaml").read_text()},
        "changed": {"topology": json.loads(Path("changed.json").read_text())},
        "edits": {"edits": [{"op": "set", "path": ["qos", "t1", "max_rate"], "value": "2Gbit"}]},
        "node": {
            "node": {"kind": "namespace", "tenant": "t1", "interfaces": {"eth0": interface}},
            "links": [{"ends": ["spare:eth0", "s1"]}],
        },
        "trace": {"source": "t1-1", "to": "t1-2"},
        "filter": {"table_id": 0},
        "rules": site["acls"]["t1-a1"],
        "changed rules": seeded_site.list_rules("t1", port=25),
    }


class RunningSite:
    """A daemon with an applied topology, in the current directory."""

    def __init__(self, stack: ExitStack, shape: Shape) -> None:
        self.endpoints = shape.tenants * shape.endpoints
        self._bodies = write_files(shape)
        _create_uplink(stack)
        stack.callback(run_command, "down --purge")
        run_command("pki init")
        run_command("pki issue --here --address 127.0.0.1")
        run_command("up")
        run_command(f"apply site.yaml --yes --timeout {TIMEOUT}")
        transport = httpx.HTTPTransport(uds="run/api.sock")
        root = httpx.Client(base_url="http://localhost", transport=transport, timeout=TIMEOUT)
        self._callers = {"": stack.enter_context(root)}
        for name in TOKENS:
            self._callers[name] = stack.enter_context(_connect_with_token(root, name))
        for tenant in filter(shape.has_vpn, range(1, shape.tenants + 1)):
            root.post(f"/api/v1/topologies/site/tenants/t{tenant}/vpn-key").raise_for_status()
        self.client = stack.enter_context(Client(socket=Path("run/api.sock").resolve()))
        self._values = {
            "endpoints": self.endpoints,
            "operation": self.client.apply("site.yaml").id,
            "dpid": int(self.client.bridges()[0].dpid, 16),
            "host": root.get("/api/v1/hosts").json()[0]["name"],
        }

    def command(self, line: str) -> Output:
        return run_command(line.format_map(self._values))

    def request(self, line: str) -> Output:
        """Send a request and follow its `Link` headers. 'as' names its token, and '<' its body."""
        request, _, body = line.format_map(self._values).partition(" < ")
        request, _, token = request.partition(" as ")
        method, path = request.split()
        link: str | None = every_task.full_path(path)
        size = 0
        while link:
            reply = self._callers[token].request(method, link, json=self._bodies.get(body))
            if reply.is_error:
                raise RuntimeError(f"{line} failed: {reply.text[:2000]}")
            size += len(reply.content)
            link = reply.links.get("next", {}).get("url")
        return Output(size, peak_kb=0)


def _create_uplink(stack: ExitStack) -> None:
    stack.callback(subprocess.run, ["ip", "netns", "delete", "outer"])
    stack.callback(subprocess.run, ["ip", "link", "delete", UPLINK])
    for line in (
        "netns add outer",
        f"link add {UPLINK} up type veth peer name eth0 netns outer",
        f"-n outer address add {NEXT_HOP}/16 dev eth0",
        "-n outer link set eth0 up",
    ):
        subprocess.run(["ip", *line.split()], check=True)


def _connect_with_token(root: httpx.Client, name: str) -> httpx.Client:
    token = root.post("/api/v1/tokens", json={"name": name, **TOKENS[name]}).json()
    return httpx.Client(
        base_url=f"https://{API_ADDRESS}",
        headers={"Authorization": f"Bearer {token['secret']}"},
        verify=ssl.create_default_context(cafile="state/pki/ca.crt"),
        timeout=TIMEOUT,
        trust_env=False,
    )


@contextmanager
def running_site(shape: Shape) -> Iterator[RunningSite]:
    """Start a site in a temporary directory, which is the current one meanwhile."""
    with tempfile.TemporaryDirectory(prefix="vb") as directory, chdir(directory), ExitStack() as stack:
        os.environ.update(
            VSWITCHCTL_CONFIG="",
            VSWITCHCTL_LIBVIRT_URIS="none",
            VSWITCHCTL_API_LISTEN=API_ADDRESS,
            VSWITCHCTL_RUN_DIR=f"{directory}/run",
            VSWITCHCTL_STATE_DIR=f"{directory}/state",
        )
        yield RunningSite(stack, shape)
