"""Install and compare 100,000 flows of ten shapes, with vswitchctl and with ovs-ofctl.

A private Open vSwitch uses the dummy datapath. The two programs take turns, and start from an empty bridge.

program   The time from the compiled table until the reply to the barrier. The peer is `--bundle add-flows`.
resync    Reading back every flow and comparing it with the table. The peer is `diff-flows`.
switch    The CPU time of ovs-vswitchd in our turn, which no controller can avoid.
listing   Reading the flows in portions without examining them, with the pauses in which the switch forwards.

The time of ovs-ofctl includes parsing its file, and starting and connecting (ofctl_start_s). Ours leaves out
connecting, because the daemon keeps its session. The last line is one JSON object, in which a ratio below 1
means that we are faster.
"""

import argparse
import json
import platform
import resource
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from scripts.bench.helpers.dummy_switch import Switch
from scripts.bench.helpers.stand_ins import BRIDGE
from scripts.bench.helpers.usage import cpu_seconds
from tests.support.compiled_parts import ofctl_text
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.openflow.channel import REPLY_TIMEOUT
from vswitchctl.drivers.openflow.dump_portions import dump_all_flows
from vswitchctl.model.entity_id import Section
from vswitchctl.model.flow import Flow, FlowTable
from vswitchctl.model.state.resources import Owner
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import conjunction, ct, load, output, pop_vlan, push_vlan, set_vlan
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.registers import LEARN, NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import Table
from vswitchctl.reconcile.diff import diff

NEW, ESTABLISHED, TRACKED = 1 << 0, 1 << 1, 1 << 5
"""These bits of ct_state are defined in ovs-fields(7)."""

CLASSIFY = Table(
    0,
    "classify",
    frozenset({"in_port", "vlan_vid"}),
    frozenset({"vlan_vid", "network", "learn"}),
    next=frozenset({"l2_learning"}),
)
ARP = Table(
    20, "arp", frozenset({"in_port", "dl_src", "dl_type", "arp_spa", "arp_op"}), next=frozenset({"acl"})
)
ACL = Table(
    50,
    "acl",
    frozenset({"in_port", "dl_type", "nw_src", "nw_dst", "nw_proto", "tcp_dst", "udp_dst"})
    | {"ct_state", "conj_id", "network", "ipv6_src"},
    frozenset({"conjunction", "ct"}),
    next=frozenset({"l2_lookup"}),
)
L2_LEARNING = Table(70, "l2_learning", frozenset({"network", "dl_src"}), next=frozenset({"l2_lookup"}))
L2_LOOKUP = Table(
    80, "l2_lookup", frozenset({"network", "dl_dst"}), frozenset({"out_port"}), next=frozenset({"output"})
)
OUTPUT = Table(120, "output", frozenset({"network", "out_port"}), frozenset({"output", "vlan_vid"}))
"""The benchmark has its own tables, so that a change of the product's pipeline does not affect it."""

Shape = tuple[Template, int, Callable[[int], tuple[int, ...]]]
"""A template, its share of every 100 flows, and the values of the n-th flow after the cookie."""

TRACKED_NEW: Match = {f.CT_STATE: (NEW | TRACKED, NEW | TRACKED)}
IPV4: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV4}
IPV6: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6}


def mac(n: int) -> int:
    return 0x020000000000 + n


def shapes() -> tuple[Shape, ...]:
    port, network, address = Var("port"), Var("network"), Var("mac")
    tcp: Match = {**IPV4, f.IP_PROTO: f.PROTO_TCP}
    udp: Match = {**IPV4, f.IP_PROTO: f.PROTO_UDP}
    conjunct = conjunction(Var("id"), 1, 2), conjunction(Var("id"), 2, 2)
    return (
        (
            Template(
                CLASSIFY,
                100,
                {f.IN_PORT: port, f.VLAN_VID: Var("vid")},
                [pop_vlan(), load(NETWORK, network), load(LEARN, 1)],
                L2_LEARNING,
            ),
            10,
            lambda n: (n // 4000 + 1, 0x1000 | n % 4000, n % 4000),
        ),
        (
            Template(L2_LEARNING, 100, {NETWORK: network, f.ETH_SRC: address}, goto=L2_LOOKUP),
            15,
            lambda n: (n % 4000, mac(n)),
        ),
        (
            Template(L2_LOOKUP, 100, {NETWORK: network, f.ETH_DST: address}, [load(OUT_PORT, port)], OUTPUT),
            25,
            lambda n: (n % 4000, mac(n), n % 500 + 1),
        ),
        (
            Template(
                OUTPUT,
                100,
                {NETWORK: network, OUT_PORT: port},
                [push_vlan(), set_vlan(Var("vid")), output(port), pop_vlan()],
            ),
            10,
            lambda n: (n % 4000, n // 4000 + 1, n % 4000),
        ),
        (
            Template(
                ARP,
                100,
                {f.IN_PORT: port, f.ETH_SRC: address, f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_SPA: Var("ip")},
                goto=ACL,
            ),
            5,
            lambda n: (n % 500 + 1, mac(n), 0x0A000000 + n),
        ),
        (
            Template(
                ACL,
                200,
                {f.IN_PORT: port, **TRACKED_NEW, **tcp, f.TCP_DST: (Var("from"), 0xFFF0)},
                conjunct[:1],
            ),
            10,
            lambda n: (n // 4096 + 1, n % 4096 << 4, n),
        ),
        (
            Template(ACL, 200, {f.IN_PORT: port, **TRACKED_NEW, **udp, f.UDP_DST: Var("to")}, conjunct[:1]),
            5,
            lambda n: (n // 60000 + 1, n % 60000, n),
        ),
        (
            Template(
                ACL,
                200,
                {f.IN_PORT: port, **TRACKED_NEW, **IPV4, f.IPV4_SRC: (Var("net"), 0xFFFFFF00)},
                conjunct[1:],
            ),
            10,
            lambda n: (n // 60000 + 1, 0x0A000000 + (n % 60000 << 8), n),
        ),
        (
            Template(
                ACL,
                200,
                {f.IN_PORT: port, **TRACKED_NEW, **IPV6, f.IPV6_SRC: (Var("net"), (1 << 128) - (1 << 64))},
                conjunct[1:],
            ),
            5,
            lambda n: (n % 500 + 1, 0x20010DB8 << 96 | n << 64, n),
        ),
        (
            Template(ACL, 200, {f.CONJ_ID: Var("id"), **IPV4}, [ct(Var("zone"), commit=True)], L2_LOOKUP),
            5,
            lambda n: (n, n % 60000),
        ),
    )


def compiled(count: int) -> FlowTable:
    """Return a table of `count` flows with the cookies of 1,000 entities."""
    marks = [cookie(Owner("bench", Section.INTERFACES.id(f"n{n}:eth0"))) for n in range(1000)]
    table: FlowTable = {}
    for template, share, values in shapes():
        table |= template.rows([(marks[n % 1000], *values(n)) for n in range(count * share // 100)])
    return table


def timed(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


class Bench:
    """Runs our driver and ovs-ofctl on the same bridge."""

    def __init__(self, switch: Switch, driver: OpenFlowDriver, table: FlowTable, text: Path) -> None:
        self.switch = switch
        self.driver = driver
        self.table = table
        self.text = str(text)

    def ofctl(self, *argv: str) -> float:
        """Run ovs-ofctl, which must succeed, and return the seconds that it took."""
        return timed(lambda: self.switch.run("ovs-ofctl", "-O", "OpenFlow14", *argv))

    def empty(self) -> None:
        self.ofctl("del-flows", BRIDGE)
        if self.driver.read(BRIDGE).owned:
            sys.exit("bench/flows: the bridge does not get empty")

    def program(self) -> None:
        if self.driver.apply(BRIDGE, self.table, (), blank=True):
            sys.exit("bench/flows: the switch refused a flow")

    def resync(self) -> None:
        if diff(self.table, self.driver.read(BRIDGE).owned):
            sys.exit("bench/flows: what was read back differs")

    def listing(self) -> None:
        with self.driver._channel(BRIDGE) as channel:
            for _ in dump_all_flows(channel, REPLY_TIMEOUT):
                continue

    def ours(self) -> dict[str, float]:
        self.empty()
        figures = {}
        for name, work in (("program", self.program), ("resync", self.resync)):
            before = cpu_seconds(self.switch.pid)
            figures[f"{name}_s"] = timed(work)
            figures[f"{name}_switch_s"] = cpu_seconds(self.switch.pid) - before
        return figures | {"listing_s": timed(self.listing)}

    def theirs(self) -> dict[str, float]:
        self.empty()
        return {
            "ofctl_bundle_s": self.ofctl("--bundle", "add-flows", BRIDGE, self.text),
            "ofctl_diff_s": self.ofctl("diff-flows", BRIDGE, self.text),
        }

    def round(self, number: int) -> dict[str, float]:
        """Time both programs in alternating order, and let each check the flows of the other."""
        first, second = (self.ours, self.theirs) if number % 2 else (self.theirs, self.ours)
        figures = first()
        self.ofctl("diff-flows", BRIDGE, self.text)
        self.resync()
        return figures | second() | {"ofctl_start_s": self.ofctl("dump-desc", BRIDGE)}


@contextmanager
def running() -> Iterator[tuple[Switch, OpenFlowDriver, Path]]:
    with tempfile.TemporaryDirectory(prefix="vb") as name:
        switch, driver = Switch(Path(name)), OpenFlowDriver(Path(name))
        try:
            switch.start()
            driver.connect([BRIDGE])
            yield switch, driver, Path(name)
        finally:
            driver.close()
            switch.stop()


def memory() -> float:
    """Return our peak resident memory in MB, which getrusage(2) counts in KiB."""
    return round(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024, 1)


def main() -> None:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    arguments.add_argument("--flows", type=int, default=100_000)
    arguments.add_argument("--rounds", type=int, default=7)
    wanted = arguments.parse_args()
    compile_s = timed(lambda: compiled(wanted.flows))
    table = compiled(wanted.flows)
    with running() as (switch, driver, directory):
        text = directory / "flows.txt"
        with text.open("w") as file:
            file.writelines(f"{ofctl_text(Flow(key, value))}\n" for key, value in table.items())
        bench = Bench(switch, driver, table, text)
        rounds = []
        for number in range(wanted.rounds):
            rounds.append(bench.round(number))
            print(
                "  ".join(f"{name} {seconds:.3f}" for name, seconds in sorted(rounds[-1].items())), flush=True
            )
    report(table, compile_s, rounds)


def report(table: FlowTable, compile_s: float, rounds: list[dict[str, float]]) -> None:
    medians = {name: statistics.median(figures[name] for figures in rounds) for name in rounds[0]}
    figures: dict[str, object] = {name: round(seconds, 4) for name, seconds in medians.items()}
    figures |= {"flows": len(table), "shapes": len(shapes()), "rounds": len(rounds)}
    figures |= {"encode_s": round(compile_s, 4), "rss_mb": memory()}
    figures |= {"python": f"{platform.python_version()} {sys.executable}"}
    ratios = {
        "program_vs_ofctl_bundle": round(medians["program_s"] / medians["ofctl_bundle_s"], 3),
        "resync_vs_ofctl_diff": round(medians["resync_s"] / medians["ofctl_diff_s"], 3),
    }
    print(json.dumps({"bench": "flows", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
