"""Measure how long traffic stops when a link between bridges fails, beside the RSTP of Open vSwitch.

Two leaves and two spines have veth links, and the costs make all traffic cross one spine. A namespace on each
leaf sends a packet every millisecond. Each figure is the longest gap between two received packets, in ms.

quiet          No link fails.
held           `link down` holds a link of the path down.
held_request   The duration of that API request, which ends when the flows have changed. This is not a gap.
released       `link up` ends the hold.
silent         The link drops all frames, and keeps its carrier.
rstp_down      The devices of the link are set down, on learning bridges with RSTP and its default timers.
rstp_silent    The link drops all frames there.

The last line of the output is JSON.
"""

import argparse
import json
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack, running
from tests.support.scenarios import fabrics
from tests.support.traffic.pings import until_addressed, until_pinged
from tests.support.traffic.stream import End, streaming
from tests.support.waiting import until

ENDS = End("at-l1", "10.1.0.1", "fd00:1::1"), End("at-l2", "10.1.0.2", "fd00:1::2")
LINKS = fabrics.leaf_spine("veth")
FAILING = fabrics.devices("l1", "s1")
SETTLE_SECONDS = 1.0

Samples = defaultdict[str, list[float]]


@contextmanager
def measuring_gap(gaps: list[float]) -> Iterator[None]:
    with streaming(*ENDS) as result:
        yield
        until_pinged("at-l1", ENDS[1].ip, "traffic has resumed")
        time.sleep(SETTLE_SECONDS)
    gaps.append(max(float(str(flow["longest_gap_ms"])) for flow in result.flows.values()))


def measure_vswitchctl(stack: Stack, rounds: int, samples: Samples) -> None:
    with tempfile.TemporaryDirectory(prefix="vb") as directory:
        fabrics.apply(stack, fabrics.fabric(LINKS, ("l1", "l2")), Path(directory))
    until_addressed("at-l1", "at-l2")
    for _ in range(rounds):
        with measuring_gap(samples["quiet"]):
            pass
        with ExitStack() as hold:
            with measuring_gap(samples["held"]):
                began = time.monotonic()
                hold.enter_context(fabrics.holding(stack, "l1", "s1"))
                samples["held_request"].append(1000 * (time.monotonic() - began))
            with measuring_gap(samples["released"]):
                hold.close()
        with ExitStack() as fault, measuring_gap(samples["silent"]):
            fault.enter_context(fabrics.dropping(FAILING))
        fabrics.wait_for_bfd(stack)
    stack.cli("destroy", fabrics.NAME, "--yes")


def build_rstp_fabric(stack: Stack, cleanup: ExitStack) -> None:
    """Build the same graph from bridges that the daemon does not manage. The first spine is the root."""
    datapath = "system" if Path("/sys/module/openvswitch").is_dir() else "netdev"
    for bridge, priority in (("s1", 4096), ("s2", 8192), ("l1", 32768), ("l2", 32768)):
        settings = f"datapath_type={datapath}", "rstp_enable=true", f"other_config:rstp-priority={priority}"
        stack.vsctl("add-br", bridge, "--", "set", "bridge", bridge, *settings)
        cleanup.callback(stack.vsctl, "del-br", bridge)
    for link in LINKS:
        names = fabrics.devices(*link["ends"])
        run("ip", "link", "add", names[0], "type", "veth", "peer", "name", names[1])
        cleanup.callback(run, "ip", "link", "del", names[0])
        for bridge, name in zip(link["ends"], names, strict=True):
            run("ip", "link", "set", name, "up")
            stack.vsctl("add-port", bridge, name)
    for bridge, end in zip(("l1", "l2"), ENDS, strict=True):
        name = end.namespace
        run("ip", "netns", "add", name)
        cleanup.callback(run, "ip", "netns", "del", name)
        run("ip", "link", "add", name, "up", "type", "veth", "peer", "name", "eth0", "netns", name)
        cleanup.callback(run, "ip", "link", "del", name)
        run("ip", "-n", name, "address", "add", f"{end.ip}/24", "dev", "eth0")
        run("ip", "-n", name, "address", "add", f"{end.ip6}/64", "dev", "eth0", "nodad")
        run("ip", "netns", "exec", name, "ethtool", "-K", "eth0", "tx", "off")
        run("ip", "-n", name, "link", "set", "eth0", "up")
        stack.vsctl(
            "add-port", bridge, name, "--", "set", "port", name, "other_config:rstp-port-admin-edge=true"
        )


def measure_rstp(stack: Stack, rounds: int, samples: Samples) -> None:
    def wait_for_tree() -> None:
        role = "get", "port", FAILING[0], "rstp_status:rstp_port_role"
        until(lambda: stack.vsctl(*role, check=False) == "Root", "RSTP uses the first spine")
        until_pinged("at-l1", ENDS[1].ip, "the tree forwards")
        time.sleep(SETTLE_SECONDS)

    with ExitStack() as cleanup:
        build_rstp_fabric(stack, cleanup)
        for _ in range(rounds):
            wait_for_tree()
            with measuring_gap(samples["rstp_down"]):
                run("ip", "link", "set", FAILING[0], "down")
            run("ip", "link", "set", FAILING[0], "up")
            wait_for_tree()
            with ExitStack() as fault, measuring_gap(samples["rstp_silent"]):
                fault.enter_context(fabrics.dropping(FAILING))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    samples: Samples = defaultdict(list)
    with running() as stack:
        measure_vswitchctl(stack, rounds, samples)
        measure_rstp(stack, rounds, samples)
    for name, values in samples.items():
        print(f"{name}: {', '.join(f'{value:.0f}' for value in values)} ms")
    figures = {f"{name}_ms": round(statistics.median(values)) for name, values in samples.items()}
    ratios = {"silent_vs_rstp": round(figures["silent_ms"] / figures["rstp_silent_ms"], 3)}
    print(json.dumps({"bench": "failover", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
