"""One network with DHCP on one bridge, whose endpoints a test can replace and renumber."""

import contextlib
import json
from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import until_addressed

SERVICES = Path("/run/vswitchctl-dhcp")
GATEWAY = "10.1.0.1"


def write_topology(directory: Path, **endpoints: int) -> Path:
    """Write the topology file. Each keyword names an endpoint and gives the last part of its addresses."""
    network = {
        "tenant": "shop",
        "subnets": ["10.1.0.0/24", "fd00:1::/64"],
        "gateway": [GATEWAY, "fd00:1::1"],
        "dhcp": {"resolvers": []},
    }
    nodes = {
        name: {
            "kind": "namespace",
            "tenant": "shop",
            "interfaces": {"eth0": {"network": "web", "ip": [f"10.1.0.{host}/24", f"fd00:1::{host}/64"]}},
        }
        for name, host in endpoints.items()
    }
    topology = {
        "name": "leases",
        "tenants": {"shop": {}},
        "networks": {"web": network},
        "routers": {"edge": {"tenant": "shop", "networks": ["web"]}},
        "nodes": {"br-shop": {"kind": "bridge"}, **nodes},
        "links": [{"ends": [f"{name}:eth0", "br-shop"]} for name in endpoints],
    }
    file = directory / "leases.json"
    file.write_text(json.dumps(topology))
    return file


def apply_endpoints(stack: Stack, directory: Path, **endpoints: int) -> None:
    """Apply the topology with these endpoints, and wait until they and the service can use IPv6."""
    stack.apply(write_topology(directory, **endpoints))
    until_addressed(*endpoints, service_directory().name)


def service_directory() -> Path:
    """Return the directory of the network's dnsmasq, which has the name of its namespace."""
    (directory,) = (path for path in SERVICES.iterdir() if path.is_dir())
    return directory


def dnsmasq_pids() -> list[int]:
    """Return all dnsmasq processes of the network, whether or not its pidfile names them."""
    argument = f"--conf-file={service_directory()}/".encode()
    pids = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if argument in (process / "cmdline").read_bytes():
                pids.append(int(process.name))
    return pids
