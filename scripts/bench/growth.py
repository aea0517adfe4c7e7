"""Measure whether the daemon or its database keeps growing during many edits of a small topology.

One lab host applies the random edits of the soak test to real namespaces, and each edit waits until the host
is in sync. The topology stays small, but it keeps getting new names, like a real site: a node never
gets the name of an earlier node, and the tenant with all its entities is renamed after every 100 edits. At
that time, a second topology with a new name is also created and destroyed.

daemon_kb  The resident memory of the daemon.
server_kb  The resident memory of the database server.
data_kb    The size of a backup of the database, which is about the size of the file after a compaction.
file_kb    The size of the database file. It grows until the server compacts it, which happens at most every
           ten minutes (ovsdb-server(1)).
other_kb   The size of all other files in the host's state and run directories, except for the logs and the
           saved events. Both are rotated, and the events grow to at most 4 MiB.
files      The number of the daemon's open files.
threads    The number of the daemon's threads.

The figures are the maximum of each quarter of the run. A ratio of the last quarter to the first is near 1 for
a plateau, and near 4 for steady growth. The daemon's memory is too large for such a ratio, so its growth in
the second half of the run is divided by the number of edits. The first 2,000 edits fill the event journal.
The last line of the output is JSON.
"""

import argparse
import json
import re
import sys
import tempfile
import time
from pathlib import Path
from random import Random
from typing import Any

import httpx

from scripts.bench.helpers.usage import resident_kb
from tests.support.api.rest import rest
from tests.support.lab.labs import Lab
from tests.support.soak import documents, edits, steps
from tests.support.soak.generator import Generator
from vswitchctl.lab.lab import API_SOCKET
from vswitchctl.settings import EVENT_FILES

HOST = "hv1"
NAME = documents.SECOND
STATE = "/var/lib/vswitchctl"
RUN = "/run/vswitchctl"
MAX_NODES = 6
EDITS_PER_TENANT = 100
SAMPLES = 80


class NewNames(Generator):
    """Gives each new node a name that was never used, and replaces a node if the topology is full."""

    def node_name(self, document: dict[str, Any]) -> str:
        nodes = list(document["nodes"])
        return self.rng.choice(nodes) if len(nodes) >= MAX_NODES else self.label()


def file_text(document: dict[str, Any], era: int) -> str:
    """Return the topology file, in which the tenant and its entities are named after the era."""
    return documents.render(document)[0].replace("green", f"t{era}")


def apply(api: httpx.Client, name: str, text: str) -> bool:
    """Apply a file and wait until the host is in sync. Return False if the file is invalid."""
    reply = api.put(
        f"/topologies/{name}?wait=50&file={name}.yaml",
        content=text,
        headers={"Content-Type": "application/yaml"},
    )
    if reply.status_code not in (200, 422):
        sys.exit(f"bench/growth: an edit got the status {reply.status_code}: {reply.text}")
    return reply.is_success


def create_and_destroy(api: httpx.Client, name: str) -> None:
    text = f"""
        name: {name}
        hosts: {{{HOST}: {{}}}}
        tenants: [{name}]
        networks: {{lan: {{tenant: {name}, subnets: 10.99.0.0/24, dhcp: true}}}}
        nodes:
          br-{name}: {{kind: bridge}}
          {name}:
            kind: namespace
            tenant: {name}
            bridge: br-{name}
            interfaces: {{eth0: {{network: lan, ip: auto}}}}
    """
    if not apply(api, name, text):
        sys.exit(f"bench/growth: the daemon refused the topology {name}")
    api.delete(f"/topologies/{name}?wait=50").raise_for_status()


def sample(lab: Lab) -> dict[str, int]:
    machine = lab.machine(HOST)
    daemon = machine.processes()["daemon"]
    server = int(machine.path(f"{RUN}/intent.pid").read_text())
    server_kb = re.findall(r"VmRSS:\s*(\d+)", machine.path(f"/proc/{server}/status").read_text())[0]
    backup = lab.run(HOST, "ovsdb-client", "backup", f"unix:{RUN}/intent.sock")
    excluded = [f"--exclude={pattern}" for pattern in ("*.log", "*.db", "*.tmp", *EVENT_FILES)]
    others = lab.run(HOST, "du", "-csb", *excluded, STATE, RUN)
    return {
        "daemon_kb": resident_kb(daemon),
        "server_kb": int(server_kb),
        "data_kb": len(backup) // 1024,
        "file_kb": machine.path(f"{STATE}/intent.db").stat().st_size // 1024,
        "other_kb": int(others.split()[-2]) // 1024,
        "files": len(list(Path(f"/proc/{daemon}/fd").iterdir())),
        "threads": len(list(Path(f"/proc/{daemon}/task").iterdir())),
    }


def measure(directory: Path, count: int) -> list[dict[str, int]]:
    """Apply `count` edits, and return the samples. A file that the daemon refuses does not count."""
    generate = NewNames(Random(1))  # noqa: S311  # The edits must be repeatable.
    kinds = [kind for kind in edits.EDITS if kind.function is not edits.toggle_last_host]
    deck = steps.deal(kinds, generate.rng)
    document = documents.repair(documents.first_document(NAME) | {"hosts": [HOST]})
    file = directory / f"{NAME}.yaml"
    file.write_text(file_text(document, 0))
    samples = []
    start = time.monotonic()
    with Lab(file).running() as lab, rest(lab.machine(HOST).path(API_SOCKET)) as api:
        for number in range(1, count + 1):
            era, place = divmod(number, EDITS_PER_TENANT)
            while not apply(api, NAME, file_text(changed := edits.edited(document, deck, generate)[1], era)):
                pass
            document = changed
            if place == 0:
                create_and_destroy(api, f"v{era}")
            if number % max(count // SAMPLES, 1) == 0:
                samples.append(sample(lab))
                print(f"{number} edits in {time.monotonic() - start:.0f} s: {samples[-1]}", flush=True)
    return samples


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--edits", type=int, default=20_000)
    count = parser.parse_args().edits
    with tempfile.TemporaryDirectory(prefix="vb") as directory:
        samples = measure(Path(directory), count)
    length = len(samples) // 4
    quarters = [samples[start : start + length] for start in range(0, 4 * length, length)]
    figures = {name: [max(one[name] for one in quarter) for quarter in quarters] for name in samples[0]}
    ratios = {f"{name}_last_vs_first": round(peaks[3] / peaks[0], 3) for name, peaks in figures.items()}
    ratios["daemon_kb_per_edit"] = round((figures["daemon_kb"][3] - figures["daemon_kb"][1]) / (count / 2), 3)
    print(json.dumps({"bench": "growth", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
