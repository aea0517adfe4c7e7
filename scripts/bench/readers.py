"""Measure how much eight busy clients delay a new endpoint.

The clients have four identities. One edits an ACL, and the others plan, page through the flows, scrape the
metrics, probe and verify, each again as soon as it has its reply.

alone_ms    From the request for a new namespace to the reply to its first ping, without other clients.
beside_ms   The same beside the eight clients, and slowest_ms is the worst of those times.
status_ms   GET /status beside the eight clients.
replies     The tasks that each client has completed, which shows that none starves.

The two sides take turns, the times are medians, and the last line is one JSON object.
"""

import argparse
import json
import statistics
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import chain, cycle

from scripts.bench.helpers.running_site import TIMEOUT, RunningSite, running_site
from scripts.bench.helpers.seeded_site import Shape
from scripts.bench.helpers.turns import elapsed_ms, take_turns

SHAPE = Shape.of(1)._replace(tenants=6, endpoints=12, bridges=6, has_assertions=False)
EDIT = f"PUT /topologies/site/acls/t1-a1?wait={TIMEOUT} as operator < "
CLIENTS = {
    "edit": (EDIT + "changed rules", EDIT + "rules"),
    "plan": ("POST /topologies:plan < changed",),
    "viewer's plan": ("POST /topologies:plan as viewer < changed",),
    "flows": ("GET /flows?limit=1000 as viewer",),
    "tenant's flows": ("GET /flows?limit=1000 as t1",),
    "metrics": ("GET /metrics as viewer",),
    "probe": ("POST /probes as operator < trace",),
    "verify": ("GET /topologies/site:verify?from=t1-1&format=ndjson",),
}
NODE = f"/topologies/site/nodes/spare?wait={TIMEOUT}"
ENDPOINTS_PER_TURN = 3
REST_SECONDS = 1.0
"""This rest precedes each new endpoint, so that the clients are in the middle of their tasks."""


def add_endpoint(site: RunningSite) -> None:
    site.request(f"PUT {NODE} < node")
    ping = ["ip", "netns", "exec", "spare", "ping", "-c1", "-i0.05", "-w30", "10.1.0.1"]
    subprocess.run(ping, check=True, stdout=subprocess.DEVNULL)


def time_endpoints(site: RunningSite) -> list[float]:
    times = []
    for _ in range(ENDPOINTS_PER_TURN):
        time.sleep(REST_SECONDS)
        times.append(elapsed_ms(partial(add_endpoint, site)))
        site.request(f"DELETE {NODE}")
    return times


@contextmanager
def busy_clients(site: RunningSite, edit_pause: float, replies: Counter[str]) -> Iterator[None]:
    ended = threading.Event()

    def repeat(name: str) -> None:
        for line in cycle(CLIENTS[name]):
            site.request(line)
            replies[name] += 1
            if ended.wait(edit_pause if name == "edit" else 0):
                return

    with ThreadPoolExecutor(len(CLIENTS)) as threads:
        clients = [threads.submit(repeat, name) for name in CLIENTS]
        try:
            yield
        finally:
            ended.set()
    for client in clients:
        client.result()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=4)
    parser.add_argument("--edit-pause", type=float, default=1.0, help="the seconds between two edits")
    options = parser.parse_args()
    replies = Counter[str]()
    statuses = []
    with running_site(SHAPE) as site:

        def time_beside_clients() -> list[float]:
            with busy_clients(site, options.edit_pause, replies):
                times = time_endpoints(site)
                statuses.append(elapsed_ms(partial(site.request, "GET /status")))
            return times

        for line in chain(*CLIENTS.values()):  # The first request for a route builds it.
            site.request(line)
        sides: dict[str, Callable[[], list[float]]] = {
            "alone": partial(time_endpoints, site),
            "beside": time_beside_clients,
        }
        turns = take_turns(sides, options.rounds, warm_up=0)
        flows = len(site.client.flows(fields="table"))
    alone = list(chain(*turns["alone"]))
    beside = list(chain(*turns["beside"]))
    figures = {
        "flows": flows,
        "alone_ms": round(statistics.median(alone)),
        "beside_ms": round(statistics.median(beside)),
        "slowest_ms": round(max(beside)),
        "status_ms": round(statistics.median(statuses)),
        "replies": replies,
    }
    ratios = {"endpoint_vs_alone": round(statistics.median(beside) / statistics.median(alone), 2)}
    print(json.dumps({"bench": "readers", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
