"""Measure the example of scripts/quickstart with real packets. With --vm, its servers are VMs."""

import os
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from threading import Thread
from typing import Any
from urllib.request import ProxyHandler, build_opener

import httpx
from pyroute2 import netns

from vswitchctl.runtime.time_scale import scaled

WITH_VMS = "--vm" in sys.argv
if WITH_VMS:
    TOPOLOGY, BRIDGE, CLIENT, SERVER = "new-vms", "br-new", "try", "guest"
else:
    TOPOLOGY, BRIDGE, CLIENT, SERVER = "quickstart", "br-servers", "client", "server"
TENANTS = ("red", "blue")
ADDRESS = "10.1.0.21"  # The servers of both tenants have this address.
LIMIT_MBIT = 8
TIMEOUT = scaled(10)


class Failed(Exception):
    """A measurement contradicts the example."""


@contextmanager
def inside(namespace: str) -> Iterator[None]:
    """Move only the calling thread into a namespace."""
    with Path("/proc/thread-self/ns/net").open() as original:
        netns.setns(namespace, flags=0, fork=False)  # The default flags would create a missing namespace.
        try:
            yield
        finally:
            netns.setns(original.fileno(), flags=0, fork=False)


def serve(name: str) -> None:
    """Serve the pages of scripts/guest in a namespace until this program ends."""

    class Handler(StreamRequestHandler):
        def handle(self) -> None:
            with suppress(ConnectionError):  # The client ends a download by closing it.
                request = self.rfile.readline()
                self.wfile.write(f"HTTP/1.0 200 OK\r\n\r\n{name}".encode())
                while b"/zeros" in request:
                    self.wfile.write(bytes(65536))

    class Server(ThreadingTCPServer):
        allow_reuse_address = True
        daemon_threads = True

    with inside(name):
        server = Server((ADDRESS, 80), Handler)
    Thread(target=server.serve_forever, daemon=True).start()


def download(path: str) -> Any:
    return build_opener(ProxyHandler({})).open(f"http://{ADDRESS}{path}", timeout=TIMEOUT)


def ask_api(path: str) -> Any:
    run_dir = os.environ.get("VSWITCHCTL_RUN_DIR", "/run/vswitchctl")
    with httpx.Client(transport=httpx.HTTPTransport(uds=f"{run_dir}/api.sock"), timeout=TIMEOUT) as api:
        return api.get(f"http://localhost{path}").raise_for_status().json()


def run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failed(f"{' '.join(command)}\n{done.stdout}{done.stderr}")


def check_connectivity() -> str:
    for tenant in TENANTS:
        run("ip", "netns", "exec", f"{tenant}-{CLIENT}", "ping", "-c5", "-i0.02", f"-w{TIMEOUT:.0f}", ADDRESS)
    return f"red-{CLIENT} and blue-{CLIENT} each got 5 ping replies from {ADDRESS}"


def check_isolation() -> str:
    for tenant in TENANTS * 5:
        with inside(f"{tenant}-{CLIENT}"), download("/") as page:
            name = page.read().decode().strip()
        if name != f"{tenant}-{SERVER}":
            raise Failed(f"{tenant}-{CLIENT} reached {name}")
    run(str(Path(sys.executable).with_name("vswitchctl")), "verify", TOPOLOGY, "--probe")
    return f"10 of 10 requests to {ADDRESS} reached the sender's own tenant"


def check_acl() -> str:
    for tenant in TENANTS:
        with inside(f"{tenant}-{CLIENT}"):
            socket.create_connection((ADDRESS, 80), TIMEOUT).close()
            with suppress(TimeoutError):
                with suppress(ConnectionRefusedError):  # A refusal also shows that the packet has arrived.
                    socket.create_connection((ADDRESS, 7), scaled(0.5)).close()
                raise Failed(f"TCP port 7 of {tenant}-{SERVER} replies, but the ACL should block it")
    return "TCP port 80 connects, and port 7 is blocked, as the rules say"


def receive(stream: Any, seconds: float) -> tuple[float, int]:
    """Read for a while, and return the time and the byte counter of eth0, which includes the headers."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline and stream.read1(65536):
        pass
    counters = Path("/proc/thread-self/net/dev").read_text().partition("eth0:")[2]
    return time.monotonic(), int(counters.split()[0])


def measure_mbit(tenant: str, warm_up: float, seconds: float) -> float:
    with inside(f"{tenant}-{CLIENT}"), download("/zeros") as stream:
        start, bytes_before = receive(stream, warm_up)
        end, bytes_after = receive(stream, seconds)
    return (bytes_after - bytes_before) * 8 / 1e6 / (end - start)


def check_rate() -> str:
    with ThreadPoolExecutor() as pool:
        during_warm_up = pool.submit(measure_mbit, "blue", warm_up=0, seconds=0.5)
        # The warm-up uses up the burst, which is 0.25 seconds of traffic.
        limited = measure_mbit("red", warm_up=0.5, seconds=2.5)
    free = during_warm_up.result()
    result = (
        f"red-{SERVER} sends {limited:.1f} Mbit/s (limit: {LIMIT_MBIT}), blue-{SERVER} {free:.0f} (no limit)"
    )
    # A busy or emulated host sends less, and a burst adds a little.
    if not LIMIT_MBIT / scaled(4) < limited < 1.25 * LIMIT_MBIT:
        raise Failed(result)
    return result


def check_flows() -> str:
    path = f"/api/v1/flows?bridge={BRIDGE}"
    flows = ask_api(path)
    used = sum(bool(flow["packets"]) for flow in flows)
    if not used:
        raise Failed(f"none of the {len(flows)} flows in {path} has counted a packet")
    return f"GET {path} lists {len(flows)} flows, {used} with traffic"


def check_dns() -> str:
    for tenant in TENANTS:
        labels = (f"{tenant}-{SERVER}", f"{tenant}-web", "internal")
        name = b"".join(bytes([len(label)]) + label.encode() for label in labels)
        query = struct.pack("!6H", 1, 256, 1, 0, 0, 0) + name + struct.pack("!x2H", 1, 1)  # RFC 1035, 4.1
        with inside(f"{tenant}-{CLIENT}"), socket.socket(type=socket.SOCK_DGRAM) as dns:
            dns.settimeout(TIMEOUT)
            dns.sendto(query, ("10.1.0.254", 53))
            if not dns.recv(512).endswith(socket.inet_aton(ADDRESS)):
                raise Failed(f"{'.'.join(labels)} does not resolve to {ADDRESS}")
    return f"red-{SERVER}.red-web.internal resolves to the leased address {ADDRESS}"


def run_together(checks: dict[str, Callable[[], str]]) -> int:
    """Print the results of some checks in their order, and return the number of failures."""
    failures = 0
    with ThreadPoolExecutor() as pool:
        running = {title: pool.submit(check) for title, check in checks.items()}
        for title, check in running.items():
            try:
                print(f"  ok      {title:18}{check.result()}", flush=True)
            except (Failed, OSError, httpx.HTTPError) as error:
                print(f"  FAILED  {title:18}{error}", flush=True)
                failures += 1
    return failures


def main() -> None:
    print(f"\n  {'ENDPOINT':14}{'NETWORK':11}ADDRESS")
    for row in ask_api(f"/api/v1/addresses?topology={TOPOLOGY}"):
        if row["entity"].startswith("interfaces/"):
            print(f"  {row['holder'].partition(':')[0]:14}{row['network']:11}{row['address']}")
    print()
    # The checks of a round run at the same time. The download needs a later round, because the full rate
    # limit would drop the packets of the other checks.
    first = {"Connectivity": check_connectivity, "Tenant isolation": check_isolation, "ACL": check_acl}
    second = {"Rate limit": check_rate, "Flow query": check_flows}
    if WITH_VMS:
        first["DHCP and DNS"] = check_dns
    else:
        for tenant in TENANTS:
            serve(f"{tenant}-{SERVER}")
    checks = first | second
    failures = run_together(first) + run_together(second)
    if failures:
        sys.exit(f"\n{failures} of {len(checks)} checks failed. Run: {sys.prefix}/bin/vswitchctl status")
    print(f"\nAll {len(checks)} checks passed.")


if __name__ == "__main__":
    main()
