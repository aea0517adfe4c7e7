"""Compare `apply` and `destroy` with Debian's Mininet, on a tree of 21 bridges and 64 hosts.

Both sides use the same Open vSwitch with the userspace datapath, veth links, and one running controller that
installs no flows. They take turns, with plain links and with a rate on all links. Both are timed as whole
processes. A build ends when every port has its number, and a removal when no device, namespace or bridge is
left. Our daemon is already running, and is paused during Mininet's turn, so that it costs Mininet nothing.
Outside the times, each turn checks that all links have their rate.

The last line is one JSON object with the medians. A ratio is the median of the ratios within a round, and is
below 1 if we are faster.
"""

import argparse
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from scripts.bench.helpers.turns import take_turns
from scripts.bench.helpers.usage import cpu_seconds
from scripts.bench.topology import Witness, names_in
from vswitchctl.daemon import launch
from vswitchctl.settings import Settings

COMMAND = str(Path(sys.executable).with_name("vswitchctl"))
MININET = ["/usr/bin/python3", str(Path(__file__).parent / "peers/mininet_tree.py")]
CONTROLLER_PORT = 6653
MEGABITS = 10
IDLE_APP = """
from ryu.base import app_manager

class Idle(app_manager.RyuApp):
    OFP_VERSIONS = [4]
"""


def tree(depth: int, fanout: int, emulate: dict[str, str]) -> dict[str, Any]:
    """Return the topology that Mininet's TreeTopo describes, with the same names."""
    bridges: dict[str, Any] = {}
    hosts: dict[str, Any] = {}
    links = []

    def add(level: int) -> str:
        if level == depth:
            number = len(hosts) + 1
            interface = {"network": "lan", "ip": f"10.0.{number // 256}.{number % 256}/8"}
            hosts[f"h{number}"] = {"kind": "namespace", "interfaces": {"eth0": interface}}
            return f"h{number}:eth0"
        number = len(bridges) + 1
        controller = f"tcp:127.0.0.1:{CONTROLLER_PORT}"
        bridge = {"kind": "bridge", "datapath": "netdev", "network": "lan", "controller": controller}
        bridges[f"s{number}"] = {**bridge, "dpid": number}
        for _ in range(fanout):
            link: dict[str, Any] = {"ends": [f"s{number}", add(level + 1)]}
            if emulate:
                link["emulate"] = dict(emulate)
            links.append(link)
        return f"s{number}"

    add(0)
    networks = {"lan": {"subnets": ["10.0.0.0/8"]}}
    return {"name": "tree", "networks": networks, "nodes": bridges | hosts, "links": links}


class Bench:
    """Builds and removes the tree in both ways. Each turn returns the seconds of its two halves."""

    def __init__(self, settings: Settings, directory: Path, arguments: argparse.Namespace) -> None:
        self._arguments = arguments
        self._file = directory / "tree.yaml"
        self._daemon = int((settings.run_dir / "daemon.pid").read_text())
        self._witness = Witness(settings.run_dir / "ovs/db.sock")
        self._devices = names_in("/sys/class/net")
        self._environment = {
            **os.environ,
            "OVS_RUNDIR": str(settings.run_dir / "ovs"),
            "VSWITCHCTL_RUN_DIR": str(settings.run_dir),
            "VSWITCHCTL_STATE_DIR": str(settings.state_dir),
        }
        self._bridges = sum(arguments.fanout**level for level in range(arguments.depth))
        # Each bridge has a port for each child, and all but the root have one for their parent.
        self._ports = self._bridges * (arguments.fanout + 1) - 1

    def ours(self, is_emulated: bool) -> tuple[float, float]:
        emulate = {"rate": f"{MEGABITS}mbit"} if is_emulated else {}
        if is_emulated and self._arguments.delay:
            emulate["delay"] = self._arguments.delay
        self._file.write_text(
            yaml.safe_dump(tree(self._arguments.depth, self._arguments.fanout, emulate), sort_keys=False)
        )
        self._await_idle_daemon()
        build = self._timed(lambda: self._run("apply", str(self._file), "--yes"), self._is_built)
        self._check_rates(is_emulated)
        self._await_idle_daemon()
        return build, self._timed(lambda: self._run("destroy", "tree", "--yes"), self._is_removed)

    def mininet(self, is_emulated: bool) -> tuple[float, float]:
        link: dict[str, Any] = {"bw": MEGABITS} if is_emulated else {}
        if is_emulated and self._arguments.delay:
            link["delay"] = self._arguments.delay
        shape = {"depth": self._arguments.depth, "fanout": self._arguments.fanout}
        command = [*MININET, json.dumps({**shape, "port": CONTROLLER_PORT, "link": link})]
        self._await_idle_daemon()
        with self._paused_daemon():
            started = time.perf_counter()
            pipe = subprocess.PIPE
            with subprocess.Popen(
                command, env=self._environment, stdin=pipe, stdout=pipe, text=True
            ) as process:
                if process.stdout is None or process.stdout.readline() != "built\n":
                    sys.exit("bench/mininet: Mininet has not built the tree; is Debian's mininet installed?")
                self._witness.until(self._is_built, "Mininet's tree is built")
                build = time.perf_counter() - started
                self._check_rates(is_emulated)
                return build, self._timed(process.communicate, self._is_removed)

    def _run(self, *arguments: str) -> None:
        command = [COMMAND, *arguments]
        done = subprocess.run(command, env=self._environment, capture_output=True, text=True, check=False)
        if done.returncode:
            sys.exit(f"bench/mininet: {arguments[0]} failed: {done.stdout}{done.stderr}")

    def _timed(self, work: Callable[[], object], is_done: Callable[[], bool]) -> float:
        started = time.perf_counter()
        work()
        self._witness.until(is_done, "the tree is built or removed")
        return time.perf_counter() - started

    def _is_built(self) -> bool:
        numbered = self._witness.interfaces()
        return len(numbered) == self._bridges + self._ports and all(numbered.values())

    def _is_removed(self) -> bool:
        has_devices = not names_in("/sys/class/net") <= self._devices
        return not (has_devices or names_in("/run/netns") or self._witness.interfaces())

    def _check_rates(self, is_emulated: bool) -> None:
        qdiscs = json.loads(subprocess.check_output(["tc", "-json", "qdisc", "show"]))
        shaped = {qdisc["dev"] for qdisc in qdiscs if qdisc["kind"] in ("htb", "tbf", "netem")}
        if len(shaped) != (self._ports if is_emulated else 0):
            sys.exit(f"bench/mininet: {len(shaped)} of {self._ports} ports have a rate")

    def _await_idle_daemon(self) -> None:
        """Let the daemon finish what the previous turn has caused."""

        def is_idle() -> bool:
            before = cpu_seconds(self._daemon)
            time.sleep(0.3)
            return cpu_seconds(self._daemon) - before < 0.01

        self._witness.until(is_idle, "the daemon is idle")

    @contextmanager
    def _paused_daemon(self) -> Iterator[None]:
        os.kill(self._daemon, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self._daemon, signal.SIGCONT)


@contextmanager
def running_controller(directory: Path) -> Iterator[None]:
    app = directory / "idle.py"
    app.write_text(IDLE_APP)
    command = [COMMAND, "app", "run", str(app), "--listen", f"tcp:127.0.0.1:{CONTROLLER_PORT}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            while not subprocess.check_output(["ss", "-Hltn", f"sport = {CONTROLLER_PORT}"]):
                if process.poll() is not None:
                    sys.exit("bench/mininet: the controller has not started")
                time.sleep(0.1)
            yield
        finally:
            process.kill()


def measure(bench: Bench, arguments: argparse.Namespace) -> dict[str, list[float]]:
    """Return the seconds of each round, by names such as 'mininet_build_plain'."""
    times: dict[str, list[float]] = {}
    for links in arguments.links:
        is_emulated = links == "emulated"
        sides = {"ours": partial(bench.ours, is_emulated), "mininet": partial(bench.mininet, is_emulated)}
        for side, rounds in take_turns(sides, arguments.rounds).items():
            times[f"{side}_build_{links}"] = [build for build, _ in rounds]
            times[f"{side}_remove_{links}"] = [remove for _, remove in rounds]
            listed = ", ".join(f"{build:.2f} s and {remove:.2f} s" for build, remove in rounds)
            print(f"{links}, {side}: {listed}", flush=True)
    return times


def report(times: dict[str, list[float]]) -> None:
    figures = {f"{name}_seconds": round(statistics.median(values), 3) for name, values in times.items()}
    figures["load"], *_ = os.getloadavg()
    ratios = {}
    for name, values in times.items():
        side, _, task = name.partition("_")
        if side == "ours":
            shares = [ours / theirs for ours, theirs in zip(values, times[f"mininet_{task}"], strict=True)]
            ratios[f"{task}_vs_mininet"] = round(statistics.median(shares), 3)
    print(json.dumps({"bench": "mininet", "figures": figures, "ratios": ratios}))


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--depth", type=int, default=3)
    parser.add_argument("--fanout", type=int, default=4)
    parser.add_argument("--links", nargs="+", choices=("plain", "emulated"), default=("plain", "emulated"))
    parser.add_argument("--delay", help="also give the emulated links a delay such as 5ms, which needs netem")
    arguments = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="vb", dir="/tmp"))
    settings = Settings(
        run_dir=directory / "run", state_dir=directory / "state", system_ovs_rundir=directory / "none"
    )
    try:
        launch.up(settings, lambda text: print(f"starting: {text}", flush=True))
        with running_controller(directory):
            times = measure(Bench(settings, directory, arguments), arguments)
    finally:
        launch.down(settings, True, lambda _: None)
        shutil.rmtree(directory, ignore_errors=True)
    report(times)


if __name__ == "__main__":
    main()
